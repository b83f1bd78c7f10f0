package ownerpath

import "math"

// railsHeader consumes the header of an entry in Rails' cache format 7.0 or 7.1, and reports
// whether the payload that follows is zlib data.
func railsHeader(c *cursor) (compressed bool) {
	const (
		plain70, compressed70 = 0, 1 // the whole header of format 7.0
		marshalMajor          = 4    // starts every payload of that format
		signature71           = 0x11 // follows a zero
		object71              = 1    // the other types are bare strings, which are not sessions
		compressed71          = 0x80
		noVersion             = math.MaxUint32
	)
	c.spend(tokenWork)
	switch first := c.next(); {
	case first == compressed70:
		compressed = true
	case first == plain70 && c.peek() == marshalMajor:
	case first == 0 && c.accept(signature71):
		kind := c.next()
		if kind&^compressed71 != object71 {
			c.fail()
		}
		compressed = kind&compressed71 != 0
		c.take(opaque, 8) // the expiration time
		if n := c.littleEndian(4); n != noVersion {
			c.take(opaque, n)
		}
	default:
		c.fail()
	}
	if c.remaining() == 0 {
		c.fail()
	}
	return compressed && !c.failed
}
