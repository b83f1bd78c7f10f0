package lua

// instruction is one step of a Lua function. It has an opcode and the operands a (8 bits), b and c
// (16 bits each). wide is a signed number of 32 bits in the place of b and c.
//
// R(x) is register x of the function, K(x) its constant x, and V(x) is R(x) for x < 256 and K(x-256)
// for all others.
type instruction uint64

type opcode uint8

const (
	opMove       opcode = iota // R(a) = R(b)
	opConstant                 // R(a) = K(wide)
	opBoolean                  // R(a) = b != 0; if c != 0, skip the next instruction
	opNil                      // R(a), …, R(b) = nil
	opGetCapture               // R(a) = captured variable b
	opGetGlobal                // R(a) = globals[K(wide)]
	opGetTable                 // R(a) = R(b)[V(c)]
	opSetGlobal                // globals[K(wide)] = R(a)
	opSetCapture               // captured variable b = R(a)
	opSetTable                 // R(a)[V(b)] = V(c)
	opNewTable                 // R(a) = a table with room for a list of b and c other entries
	opSelf                     // R(a+1) = R(b); R(a) = R(b)[V(c)]
	opAdd                      // R(a) = V(b) + V(c); the next five are the same for other operators
	opSubtract
	opMultiply
	opDivide
	opModulo
	opPower
	opNegate      // R(a) = -R(b)
	opNot         // R(a) = not R(b)
	opLength      // R(a) = #R(b)
	opConcat      // R(a) = R(b) .. … .. R(c)
	opJump        // go on wide instructions after the next one
	opEqual       // if (V(b) == V(c)) != (a != 0), skip the next instruction, which is a jump
	opLess        // the same for <
	opLessEqual   // the same for <=
	opTest        // if R(a) as a condition differs from c != 0, skip the next one, which is a jump
	opTestSet     // the same for R(b), but if it does not differ, R(a) = R(b)
	opCall        // R(a), … = R(a)(R(a+1), …) with b-1 arguments and c-1 results, see below
	opTailCall    // return R(a)(R(a+1), …); an opReturn of all results follows
	opReturn      // return R(a), …: b-1 values
	opForLoop     // R(a) += R(a+2); if that is within the limit R(a+1), R(a+3) = R(a) and jump by wide
	opForPrepare  // R(a) -= R(a+2); jump by wide
	opForIn       // R(a+3), … = R(a)(R(a+1), R(a+2)) with c results; if R(a+3) is nil skip the jump after it
	opSetList     // R(a)[c+i] = R(a+i) for i from 1 to b
	opClose       // variables from R(a) on are left, so closures keep them for themselves
	opClosure     // R(a) = the nested function wide
	opVariadic    // R(a), … = the additional arguments: b-1 of them
	firstConstant = 256
)

// In opCall, opReturn, opSetList and opVariadic 0 stands for a number that is known at run time
// only: all values up to the last one that the instruction before has made.

func encode(op opcode, a, b, c int) instruction {
	return instruction(op) | instruction(uint8(a))<<8 | instruction(uint16(b))<<16 | instruction(uint16(c))<<32
}

func encodeWide(op opcode, a, wide int) instruction {
	return instruction(op) | instruction(uint8(a))<<8 | instruction(uint32(int32(wide)))<<16
}

func (i instruction) op() opcode { return opcode(i) }
func (i instruction) a() uint8   { return uint8(i >> 8) }
func (i instruction) b() uint16  { return uint16(i >> 16) }
func (i instruction) c() uint16  { return uint16(i >> 32) }
func (i instruction) wide() int  { return int(int32(i >> 16)) }

func (i *instruction) setA(a int)       { *i = *i&^0xff00 | instruction(uint8(a))<<8 }
func (i *instruction) setB(b int)       { *i = *i&^(0xffff<<16) | instruction(uint16(b))<<16 }
func (i *instruction) setC(c int)       { *i = *i&^(0xffff<<32) | instruction(uint16(c))<<32 }
func (i *instruction) setWide(wide int) { *i = encodeWide(i.op(), int(i.a()), wide) }

// prototype is a compiled function.
type prototype struct {
	code      []instruction
	lines     []int32 // of the source, for each instruction
	constants []Value
	nested    []*prototype
	captures  []capture // the variables of outer functions that it uses
	locals    []local   // for error texts
	source    string    // the name that was given to Compile
	line      int       // where the function begins; 0 for a whole source
	registers int       // how many it uses
	params    int
	variadic  bool
	listed    bool // gets its additional arguments as a table, too, in the local variable "arg"
}

// capture says where a function finds a variable of an outer one when it is created: in register
// index of the enclosing function, or among the variables that this one has captured itself.
type capture struct {
	name  *text
	local bool
	index int
}

// local is a local variable and the instructions for which it exists.
type local struct {
	name     *text
	from, to int
}
