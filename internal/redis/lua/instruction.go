package lua

// instruction is a VM instruction: an opcode and the operands a (8 bits), b and c (16 bits each).
// Some opcodes use a signed 32-bit operand, wide, instead of b and c.
//
// R(x) is register x, K(x) is constant x, and V(x) is R(x) if x < 256 and K(x-256) otherwise.
type instruction uint64

type opcode uint8

const (
	opMove       opcode = iota // R(a) = R(b)
	opConstant                 // R(a) = K(wide)
	opBoolean                  // R(a) = b != 0; if c != 0, skip the next instruction
	opNil                      // R(a), …, R(b) = nil
	opGetUpvalue               // R(a) = upvalue b
	opGetGlobal                // R(a) = globals[K(wide)]
	opGetTable                 // R(a) = R(b)[V(c)]
	opSetGlobal                // globals[K(wide)] = R(a)
	opSetUpvalue               // upvalue b = R(a)
	opSetTable                 // R(a)[V(b)] = V(c)
	opNewTable                 // R(a) = new table with array size b and hash size c
	opSelf                     // R(a+1) = R(b); R(a) = R(b)[V(c)]
	opAdd                      // R(a) = V(b) + V(c); likewise for the next five opcodes
	opSubtract
	opMultiply
	opDivide
	opModulo
	opPower
	opNegate     // R(a) = -R(b)
	opNot        // R(a) = not R(b)
	opLength     // R(a) = #R(b)
	opConcat     // R(a) = R(b) .. … .. R(c)
	opJump       // pc += wide
	opEqual      // if (V(b) == V(c)) != (a != 0), skip the next instruction, which is a jump
	opLess       // like opEqual, for <
	opLessEqual  // like opEqual, for <=
	opTest       // if bool(R(a)) != (c != 0), skip the next instruction, which is a jump
	opTestSet    // like opTest for R(b), but sets R(a) = R(b) if the jump is taken
	opCall       // R(a), … = R(a)(R(a+1), …) with b-1 arguments and c-1 results; see below
	opTailCall   // return R(a)(R(a+1), …); an opReturn of all results follows
	opReturn     // return the b-1 values starting at R(a)
	opForLoop    // R(a) += R(a+2); if within the limit R(a+1), set R(a+3) = R(a) and jump by wide
	opForPrepare // R(a) -= R(a+2); jump by wide
	// R(a+3), … = R(a)(R(a+1), R(a+2)) with c results; if R(a+3) is nil, skip the next jump.
	opForIn
	opSetList     // R(a)[c*listBatch+i] = R(a+i) for i from 1 to b
	opClose       // close the upvalues for R(a) and above
	opClosure     // R(a) = closure of proto.nested[wide]
	opVararg      // R(a), … = b-1 varargs
	firstConstant = 256
)

// In opCall, opReturn, opSetList and opVararg, a count operand of 0 means that the count is only
// known at run time: the values extend to the top of the stack.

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
	lines     []int32 // source line of each instruction
	constants []Value
	nested    []*prototype
	upvalues  []upvalueDesc // variables of enclosing functions
	locals    []local       // local variables, used in error messages
	source    string        // chunk name passed to Compile
	line      int           // line of the definition; 0 for the main function
	registers int           // frame size
	params    int
	isVararg  bool
	needsArg  bool // the function also receives its varargs as a table in the local "arg"
}

// upvalueDesc describes where a new closure finds an upvalue. If local is true, the index is a
// register of the enclosing function. Otherwise it refers to one of that function's upvalues.
type upvalueDesc struct {
	name  *luaString
	local bool
	index int
}

// local records the name of a local variable and the pc range in which it is in scope.
type local struct {
	name     *luaString
	from, to int
}
