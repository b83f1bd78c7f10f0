package ownerpath

// A javaClass is the index of a record in javaReader.classes. The record at 0 is empty and stands
// for no class.
type javaClass uint32

// The attributes at the start of a record. The offset of each field's description follows.
const (
	className    = iota // offset, or 0 for a proxy
	classFlags          // see scWriteMethod
	classSuper          // a javaClass
	classBytes          // see javaLayout
	classObjects        // see javaLayout
	classFields         // the number of fields
	classHeader
)

// Flags of a class.
const (
	scWriteMethod    = 1
	scExternalizable = 4
	scBlockData      = 8
)

// javaSizes has the sizes of the primitive types by their type codes.
var javaSizes = [256]uint8{'B': 1, 'Z': 1, 'C': 2, 'S': 2, 'F': 4, 'I': 4, 'D': 8, 'J': 8}

// A javaLayout measures a sequence of fields, in which the primitive ones come first.
type javaLayout struct{ bytes, objects uint32 }

func (l *javaLayout) add(typ byte) {
	if size := javaSizes[typ]; size > 0 {
		l.bytes += uint32(size)
	} else {
		l.objects++
	}
}

// class consumes the description of a class and its superclasses, any of which can be a reference.
func (r *javaReader) class() (first javaClass) {
	for last, more := javaClass(0), true; more && r.spend(tokenWork); {
		var class javaClass
		switch tag := r.next(); tag {
		case tcClassDesc, tcProxyClassDesc:
			class = r.describe(tag)
		case tcReference:
			target := r.handle()
			r.failed = r.failed || target < javaClassHandle
			class, more = javaClass(target-javaClassHandle), false
		default:
			r.failed = r.failed || tag != tcNull
			more = false
		}
		if last == 0 {
			first = class
		} else if !r.failed {
			r.classes.items[last+classSuper] = uint32(class)
		}
		last = class
	}
	return first
}

// describe consumes the description of one class, after its tag, and adds a record.
func (r *javaReader) describe(tag byte) javaClass {
	class := javaClass(len(r.classes.items))
	r.spend(4 * tokenWork)
	r.number(javaClassHandle + uint32(class))
	for range classHeader {
		r.classes.push(r.cursor, 0)
	}
	if tag == tcClassDesc {
		r.describeFields(class)
	} else {
		for interfaces := r.bigEndian(4); interfaces > 0 && r.spend(tokenWork); interfaces-- {
			r.utf()
		}
	}
	for r.moreObjects() && r.spend(tokenWork) { // such as the code base that RMI adds
		r.leaf()
	}
	return class
}

func (r *javaReader) describeFields(class javaClass) {
	name := uint32(r.pos)
	r.utf()
	r.take(opaque, 8) // serialVersionUID
	flags, n := r.next(), uint32(r.bigEndian(2))
	var layout javaLayout
	for i := uint32(0); i < n && r.spend(2*tokenWork); i++ {
		r.classes.push(r.cursor, uint32(r.pos))
		typ := r.next()
		r.utf()
		if typ == 'L' || typ == '[' {
			r.leaf() // the name of the type
		} else if javaSizes[typ] == 0 || layout.objects > 0 {
			r.fail()
		}
		layout.add(typ)
	}
	if !r.failed {
		record := r.classes.items[class:]
		record[className], record[classFlags], record[classFields] = name, uint32(flags), n
		record[classBytes], record[classObjects] = layout.bytes, layout.objects
	}
}

func (r *javaReader) attribute(class javaClass, i uint32) uint32 {
	return r.classes.at(r.cursor, uint64(class)+uint64(i))
}

func (r *javaReader) super(class javaClass) javaClass {
	return javaClass(r.attribute(class, classSuper))
}

// base returns the topmost serializable superclass, or class itself.
func (r *javaReader) base(class javaClass) javaClass {
	for r.super(class) != 0 && r.spend(markWork) {
		class = r.super(class)
	}
	return class
}

func (r *javaReader) name(class javaClass) []byte {
	if offset := r.attribute(class, className); offset != 0 {
		return r.bytes(r.utfAt(int(offset)))
	}
	return nil
}

// elementType returns the type code of the elements of an array class.
func (r *javaReader) elementType(class javaClass) byte {
	if name := r.name(class); len(name) >= 2 && name[0] == '[' && name[1] != 0 {
		return name[1]
	}
	r.fail()
	return 0
}

// fieldOf returns the type code and the name of field i.
func (r *javaReader) fieldOf(class javaClass, i uint32) (typ byte, name token) {
	if i >= r.attribute(class, classFields) || r.failed {
		return 0, r.fail()
	}
	offset := int(r.attribute(class, classHeader+i))
	return r.data[offset], r.modifiedUTF8(r.utfAt(offset + 1))
}

// utfAt is like utf, but leaves the cursor where it is.
func (r *javaReader) utfAt(offset int) token {
	pos := r.pos
	r.pos = offset
	t := r.utf()
	r.pos = pos
	return t
}

// modifiedUTF8 changes the kind of the string t to javaText if it may differ from UTF-8.
func (r *javaReader) modifiedUTF8(t token) token {
	if !r.spend(t.to - t.from) {
		return token{}
	}
	for _, b := range r.bytes(t) {
		if b == 0xc0 || b == 0xed {
			t.kind = javaText
		}
	}
	return t
}

// appendJavaString converts modified UTF-8, which has two bytes for U+0000 and encodes each half of
// a surrogate pair separately. An unpaired surrogate stays as it is, as in appendCodePoint.
func appendJavaString(buf, raw []byte) []byte {
	for len(raw) > 0 {
		switch {
		case len(raw) >= 2 && raw[0] == 0xc0 && raw[1] == 0x80:
			buf, raw = append(buf, 0), raw[2:]
		case len(raw) >= 6 && raw[0] == 0xed && raw[1]&0xf0 == 0xa0 && raw[3] == 0xed && raw[4]&0xf0 == 0xb0:
			high, low := rune(raw[1]&0x0f)<<6|rune(raw[2]&0x3f), rune(raw[4]&0x0f)<<6|rune(raw[5]&0x3f)
			buf, raw = appendCodePoint(buf, 0x10000+high<<10+low), raw[6:]
		default:
			buf, raw = append(buf, raw[0]), raw[1:]
		}
	}
	return buf
}
