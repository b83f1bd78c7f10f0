package script_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/script"
	"github.com/holdfast/holdfast/internal/testkit"
)

// recordedReplies pairs scripts with the replies from redis-server 7.0.15. The trailing script
// position is omitted from errors, and arrays are flattened to one string.
var recordedReplies = []struct{ code, want string }{
	{`return cjson.encode({a={1,2,{b=cjson.null}}, t=true})`, "{\"a\":[1,2,{\"b\":null}],\"t\":true}"},
	{`return cjson.encode({'x/y"\\\n\127', 1.5, 1e15, -0})`, "[\"x\\/y\\\"\\\\\\n\\u007f\",1.5,1e+15,-0]"},
	{`return cjson.encode({}) .. cjson.encode('') .. cjson.encode(cjson.null)`, "{}\"\"null"},
	{`return cjson.encode({[1]=1, [3]=3}) .. cjson.encode({[0]=1, x=2})`, "[1,null,3]{\"0\":1,\"x\":2}"},
	{`return cjson.encode({[1]=1, [50]=2})`, "ERR user_script:1: Cannot serialise table: excessively sparse array"},
	{`return cjson.encode({1/0})`, "ERR user_script:1: Cannot serialise number: must not be NaN or Inf"},
	{`return cjson.encode({[true]=1})`, "ERR user_script:1: Cannot serialise boolean: table key must be a number or string"},
	{`return cjson.encode(tostring)`, "ERR user_script:1: Cannot serialise function: type not supported"},
	{`return cjson.encode()`, "ERR user_script:1: bad argument #1 to 'encode' (expected 1 argument)"},
	{`local t = {} t[1] = t return cjson.encode(t)`, "ERR user_script:1: Cannot serialise, excessive nesting (1001)"},
	{`cjson.encode_invalid_numbers('null') cjson.encode_number_precision(3) return cjson.encode({1/0, 1/3})`, "[null,0.333]"},
	{`cjson.encode_sparse_array(true) return cjson.encode({[1]=1, [50]=2})`, "{\"1\":1,\"50\":2}"},
	{`return cjson.encode_max_depth(0)`, "ERR user_script:1: bad argument #1 to 'encode_max_depth' (expected integer between 1 and 2147483647)"},
	{`return cjson.encode_keep_buffer('x')`, "ERR user_script:1: bad argument #1 to 'encode_keep_buffer' (invalid option 'x')"},
	{`local t = cjson.decode('{"a":[1,null,{"b":"\\u00e9\\ud83d\\ude00\\/"}],"c":-1.5e3}') return {t.a[1], t.a[2] == cjson.null, t.a[3].b, tostring(t.c)}`, "1 1 \xc3\xa9\xf0\x9f\x98\x80/ -1500"},
	{`return cjson.decode('[1,2')`, "ERR user_script:1: Expected comma or array end but found T_END at character 5"},
	{`return cjson.decode('{"a" 1}')`, "ERR user_script:1: Expected colon but found T_NUMBER at character 6"},
	{`return cjson.decode('{a:1}')`, "ERR user_script:1: Expected object key string but found invalid token at character 2"},
	{`return cjson.decode('[1,]')`, "ERR user_script:1: Expected value but found T_ARR_END at character 4"},
	{`return cjson.decode('')`, "ERR user_script:1: Expected value but found T_END at character 1"},
	{`return cjson.decode('"a')`, "ERR user_script:1: Expected value but found unexpected end of string at character 3"},
	{`return cjson.decode('"\\x"')`, "ERR user_script:1: Expected value but found invalid escape code at character 2"},
	{`return cjson.decode('"\\ud800"')`, "ERR user_script:1: Expected value but found invalid unicode escape code at character 2"},
	{`return cjson.decode('nul')`, "ERR user_script:1: Expected value but found invalid token at character 1"},
	{`return cjson.decode('1 2')`, "ERR user_script:1: Expected the end but found T_NUMBER at character 3"},
	{`return cjson.decode('a\0b')`, "ERR user_script:1: JSON parser does not support UTF-16 or UTF-32"},
	{`return tostring(cjson.decode('0x10')) .. tostring(cjson.decode(' inf '))`, "16inf"},
	{`return cjson.decode(('['):rep(1001))`, "ERR user_script:1: Found too many nested data structures (1001) at character 1001"},
	{`return cjson.new().encode({1}), cjson._VERSION`, "[1]"},
	{`return cmsgpack.pack(1, -1, 200, -200, 70000, 2^40, 0.5, 0.1, 'abc', true, false, nil)`, "\x01\xff\xcc\xc8\xd1\xff8\xce\x00\x01\x11p\xcf\x00\x00\x01\x00\x00\x00\x00\x00\xca?\x00\x00\x00\xcb?\xb9\x99\x99\x99\x99\x99\x9a\xa3abc\xc3\xc2\xc0"},
	{`return cmsgpack.pack({1,2,3}, {a=1}, {})`, "\x93\x01\x02\x03\x81\xa1a\x01\x90"},
	{`return {cmsgpack.unpack_one(cmsgpack.pack(7, 8))}`, "1 7"},
	{`return {cmsgpack.unpack_limit(cmsgpack.pack(7, 8, 9), 2, 1)}`, "-1 8 9"},
	{`return cmsgpack.unpack('\146\1')`, "ERR user_script:1: Missing bytes in input."},
	{`return cmsgpack.unpack('\193')`, "ERR user_script:1: Bad data format in input."},
	{`return cmsgpack.unpack_one('a', 5)`, "ERR user_script:1: Start offset 5 greater than input length 1."},
	{`return cmsgpack.pack()`, "ERR user_script:1: bad argument #0 to 'pack' (MessagePack pack needs input.)"},
	{`return struct.pack('>I2<I2bBhl', 258, 258, -1, 255, 513, -2)`, "\x01\x02\x02\x01\xff\xff\x01\x02\xfe\xff\xff\xff\xff\xff\xff\xff"},
	{`return struct.pack('!8bd>fsc2c0', 1, 0.5, 2.5, 'ab', 'xyz', 'tail')`, "\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\xe0?@ \x00\x00ab\x00xytail"},
	{`return {struct.unpack('>I2hs', '\1\2\255\255abc\0rest')}`, "258 -1 abc 9"},
	{`return {struct.unpack('Bc0', '\3abcdef')}`, "abc 5"},
	{`return struct.size('!8bdi3'), struct.size('s')`, "ERR user_script:1: bad argument #1 to 'size' (option 's' has no fixed size)"},
	{`return struct.pack('y', 1)`, "ERR user_script:1: bad argument #1 to 'pack' (invalid format option 'y')"},
	{`return struct.pack('i33', 1)`, "ERR user_script:1: integral size 33 is larger than limit of 32"},
	{`return struct.pack('!3', 1)`, "ERR user_script:1: alignment 3 is not a power of 2"},
	{`return struct.unpack('i', 'abc')`, "ERR user_script:1: bad argument #2 to 'unpack' (data string too short)"},
	{`return struct.pack('c5', 'abc')`, "ERR user_script:1: bad argument #3 to 'pack' (string too short)"},
	{`return {bit.band(255, 15, 7), bit.bor(1, 2), bit.bxor(5, 1), bit.bnot(0), bit.tobit(2^32 + 5), bit.bswap(1)}`, "7 3 4 -1 5 16777216"},
	{`return {bit.lshift(1, 31), bit.rshift(-1, 28), bit.arshift(-16, 2), bit.rol(1, 33), bit.ror(1, 1)}`, "-2147483648 15 -4 2 -2147483648"},
	{`return {bit.tohex(255), bit.tohex(255, 2), bit.tohex(-1, -4)}`, "000000ff ff FFFF"},
	{`return bit.band('x')`, "ERR user_script:1: bad argument #1 to 'band' (number expected, got string)"},
}

// The libraries reproduce recorded Redis replies. TestLibrariesMatchRedis covers many more calls.
func TestLibrariesMatchRecordedReplies(t *testing.T) {
	engine := script.New(testkit.OracleVersion)
	for _, c := range recordedReplies {
		s, err := engine.Compile(script.SHA1(c.code), c.code)
		if err != nil {
			t.Fatal(err)
		}
		reply, err := engine.Run(&host{left: 1 << 30}, s, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got, _, _ := strings.Cut(flatten(reply), " script: "); got != c.want {
			t.Errorf("%s\n got  %q\n want %q", c.code, got, c.want)
		}
	}
}

// flatten renders a reply as one line.
func flatten(v resp.Value) string {
	if v.Kind() == resp.KindInt {
		return strconv.FormatInt(v.Int64(), 10)
	}
	parts := []string{string(v.Bytes())}
	for element := range v.All() {
		parts = append(parts, flatten(element))
	}
	return strings.TrimSpace(strings.Join(parts, " "))
}
