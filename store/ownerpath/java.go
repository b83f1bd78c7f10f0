package ownerpath

// javaReader reads the first object of a Java serialization stream. Back references refer to
// objects and classes by number, so the reader records them when it first passes them.
type javaReader struct {
	*cursor
	handles  list // the offset of an object, or javaClassHandle plus an index into classes
	numbered int  // offset at which the last handle was assigned
	classes  list // see javaClass
	tasks    list // for run: pairs of an argument and a task
}

// Tags of the Java Object Serialization Specification, section 6.4.2.
const (
	tcNull = 0x70 + iota
	tcReference
	tcClassDesc
	tcObject
	tcString
	tcArray
	tcClass
	tcBlockData
	tcEndBlockData
	tcReset
	tcBlockDataLong
	_ // an exception that aborted the serialization
	tcLongString
	tcProxyClassDesc
	tcEnum
)

const (
	javaMagic       = 0xaced0005
	javaFirstHandle = 0x7e0000
	javaClassHandle = 1 << 31
)

// A javaValue is a token and, for an object or array, its class.
type javaValue struct {
	token
	class javaClass
}

func findJava(c *cursor, steps []step) token {
	var handles, classes, tasks listSpace
	r := javaReader{cursor: c, handles: list{handles[:0]}, classes: list{classes[:classHeader]}, tasks: list{tasks[:0]}}
	if r.bigEndian(4) != javaMagic {
		return r.fail()
	}
	for r.accept(tcReset) && r.spend(markWork) { // a reset within an object is invalid
	}
	root := r.pos
	v := r.open('L')
	for i := range steps {
		typ := r.seek(&v, &steps[i])
		if typ == 0 {
			if i == 0 { // the owner could be in a later object
				r.pos = root
				r.skip(1)
			}
			return r.stop(v.token, steps, i)
		}
		r.selected++
		v = r.open(typ)
	}
	return v.token
}

// seek moves to the member s of the value that has just been opened, and returns the member's type
// code, or 0. It changes the kind of an object that turns out to be a map or list.
func (r *javaReader) seek(v *javaValue, s *step) (typ byte) {
	if v.kind == sequence {
		return r.element(v, s)
	}
	if v.kind != object {
		return 0
	}
	base := r.base(v.class)
	kind := r.collection(base)
	if kind == object {
		return r.field(v.class, s)
	}
	r.skipFields(base)
	if r.entry(v, kind, s) {
		return 'L'
	}
	if name := r.name(v.class); base == v.class || string(name) == "java.util.LinkedHashMap" {
		v.kind = kind // any other subclass may keep the owner in a field
	}
	return 0
}

// collection returns the kind of the classes that write their contents after their fields, and
// object for all others.
func (r *javaReader) collection(class javaClass) tokenKind {
	switch string(r.name(class)) {
	case "java.util.HashMap", "java.util.TreeMap", "java.util.Hashtable", "java.util.concurrent.ConcurrentHashMap":
		return mapping
	case "java.util.ArrayList", "java.util.LinkedList", "java.util.concurrent.CopyOnWriteArrayList":
		return sequence
	}
	return object
}

// element is seek for an array.
func (r *javaReader) element(v *javaValue, s *step) (typ byte) {
	typ = r.elementType(v.class)
	for i := uint64(0); i < v.n && r.spend(markWork); i++ {
		if r.matches(token{kind: natural, n: i}, s) {
			return typ
		}
		if size := javaSizes[typ]; size > 0 {
			r.take(opaque, uint64(size))
		} else {
			r.skip(1)
		}
	}
	return 0
}

// entry is seek for the contents of a map or list. It counts the members that it passes in v.n.
func (r *javaReader) entry(v *javaValue, kind tokenKind, s *step) bool {
	var q search
	for ; r.moreObjects(); v.n++ {
		key := token{kind: natural, n: v.n}
		if kind == mapping {
			start := r.pos
			key = r.open('L').token
			r.pos = start
			r.skip(1)
		}
		if q.offer(r.cursor, key, r.matches(key, s)) && kind == sequence {
			break
		}
		r.skip(1)
	}
	return q.resume(r.cursor)
}

// field is seek for the fields of a class and its superclasses. A field that hides another is
// ambiguous unless both refer to the same object.
func (r *javaReader) field(class javaClass, s *step) (typ byte) {
	var q search
	for start := r.pos; class != 0 && r.spend(markWork); class = r.super(class) {
		var before javaLayout
		for i := uint32(0); i < r.attribute(class, classFields) && r.spend(tokenWork); i++ {
			code, name := r.fieldOf(class, i)
			if r.matches(name, s) {
				r.pos, typ = start, code
				r.seekField(class, before, code)
				q.offer(r.cursor, name, r.pos != q.found)
			}
			before.add(code)
		}
	}
	q.resume(r.cursor)
	return typ
}

// seekField moves from the start of an object's data to the value of a field of class.
func (r *javaReader) seekField(class javaClass, before javaLayout, typ byte) {
	r.scheduleData(r.super(class))
	r.run()
	r.take(opaque, uint64(before.bytes))
	if javaSizes[typ] == 0 {
		r.skip(before.objects)
		r.resolve()
	}
}

// resolve moves to the target of the next value if that is a back reference.
func (r *javaReader) resolve() {
	if !r.accept(tcReference) {
		return
	}
	if target := r.handle(); target < javaClassHandle {
		r.pos = int(target)
	} else {
		r.fail()
	}
}

func (r *javaReader) handle() uint32 { return r.handles.at(r.cursor, r.bigEndian(4)-javaFirstHandle) }

// open reads a scalar or a header of the given type, looking through references, boxes and views.
func (r *javaReader) open(typ byte) javaValue {
	for javaSizes[typ] == 0 && r.spend(tokenWork) {
		r.resolve()
		v := r.token()
		if v.kind == text {
			v.token = r.modifiedUTF8(v.token)
		}
		if v.kind == sequence && r.elementType(v.class) == 'B' {
			v.token = r.take(text, v.n)
		}
		if v.kind != object {
			return v
		}
		if typ = r.wrapped(v.class); typ == 0 {
			return v
		}
	}
	return javaValue{token: r.primitive(typ)}
}

// wrapped returns the type code of the first field in the data of an object that only stands for
// that field, and 0 for other objects.
func (r *javaReader) wrapped(class javaClass) byte {
	switch base := r.base(class); string(r.name(base)) {
	case "java.util.Collections$UnmodifiableMap", "java.util.Collections$UnmodifiableCollection",
		"java.util.Collections$SynchronizedMap", "java.util.Collections$SynchronizedCollection",
		"java.util.Arrays$ArrayList":
		return 'L'
	}
	switch string(r.name(class)) {
	case "java.lang.Long", "java.lang.Integer", "java.lang.Short", "java.lang.Byte", "java.lang.Boolean":
		code, _ := r.fieldOf(class, 0)
		return code
	}
	return 0
}

func (r *javaReader) primitive(typ byte) token {
	size := int(javaSizes[typ])
	switch n := r.bigEndian(size); {
	case typ == 'B' || typ == 'S' || typ == 'I' || typ == 'J':
		return signed(n, size)
	case typ == 'Z' && n == 0:
		return token{kind: null}
	}
	return token{kind: opaque}
}

// token consumes a value up to its fields or elements. An enum constant stands for its name.
func (r *javaReader) token() (v javaValue) {
	start := r.pos
	switch tag := r.peek(); tag {
	case tcObject, tcArray, tcClass, tcEnum:
		r.pos++
		if v.class = r.class(); v.class == 0 {
			r.fail()
		}
		r.number(uint32(start))
		v.token = r.header(tag, v.class)
	case tcClassDesc, tcProxyClassDesc:
		r.class()
		v.kind = opaque
	default:
		v.token = r.leaf()
	}
	return v
}

// header reads what follows the class of a value.
func (r *javaReader) header(tag byte, class javaClass) token {
	switch {
	case tag == tcArray:
		return token{kind: sequence, n: r.bigEndian(4)}
	case tag == tcEnum:
		return r.leaf()
	case tag == tcClass:
		return token{kind: opaque}
	case r.attribute(class, classFlags)&scExternalizable != 0:
		return token{kind: custom}
	}
	return token{kind: object}
}

// leaf consumes a null, a back reference or a string.
func (r *javaReader) leaf() token {
	start := uint32(r.pos)
	switch r.next() {
	case tcNull:
		return token{kind: null}
	case tcReference:
		r.handle()
		return token{kind: reference}
	case tcString:
		r.number(start)
		return r.utf()
	case tcLongString:
		r.number(start)
		return r.take(text, r.bigEndian(8))
	}
	return r.fail()
}

func (r *javaReader) utf() token { return r.take(text, r.bigEndian(2)) }

// number assigns the next handle, unless the reader has been here before.
func (r *javaReader) number(target uint32) {
	if r.pos > r.numbered {
		r.numbered = r.pos
		r.handles.push(r.cursor, target)
	}
}

// Tasks of run.
const (
	taskValues     = iota // consume a number of values
	taskClassData         // consume the part of an object's data that one class wrote
	taskAnnotation        // consume blocks and values up to tcEndBlockData
)

// skip consumes n values.
func (r *javaReader) skip(n uint32) {
	r.schedule(taskValues, n)
	r.run()
}

func (r *javaReader) skipFields(class javaClass) {
	r.take(opaque, uint64(r.attribute(class, classBytes)))
	r.skip(r.attribute(class, classObjects))
}

// schedule adds a task, unless its argument is 0.
func (r *javaReader) schedule(task, arg uint32) {
	if arg != 0 {
		r.tasks.push(r.cursor, arg)
		r.tasks.push(r.cursor, task)
	}
}

// scheduleData schedules the data of class, which follows that of its superclasses.
func (r *javaReader) scheduleData(class javaClass) {
	for ; class != 0 && r.spend(markWork); class = r.super(class) {
		r.schedule(taskClassData, uint32(class))
	}
}

// run performs the scheduled tasks, last first.
func (r *javaReader) run() {
	for len(r.tasks.items) > 0 && r.spend(2*tokenWork) {
		switch task, arg := r.tasks.pop(r.cursor), r.tasks.pop(r.cursor); task {
		case taskValues:
			r.schedule(taskValues, arg-1)
			r.scheduleMembers(r.token())
		case taskClassData:
			class := javaClass(arg)
			r.take(opaque, uint64(r.attribute(class, classBytes)))
			r.schedule(taskAnnotation, r.attribute(class, classFlags)&scWriteMethod)
			r.schedule(taskValues, r.attribute(class, classObjects))
		case taskAnnotation:
			if r.moreObjects() {
				r.schedule(taskAnnotation, 1)
				r.scheduleMembers(r.token())
			}
		}
	}
}

func (r *javaReader) scheduleMembers(v javaValue) {
	switch v.kind {
	case object:
		r.scheduleData(v.class)
	case custom:
		if r.attribute(v.class, classFlags)&scBlockData == 0 {
			r.fail() // before Java 1.2, only the class knew where its data ended
		}
		r.schedule(taskAnnotation, 1)
	case sequence:
		if size := javaSizes[r.elementType(v.class)]; size > 0 {
			r.take(opaque, v.n*uint64(size))
		} else {
			r.schedule(taskValues, uint32(v.n))
		}
	default:
	}
}

// moreObjects consumes the blocks of bytes in an annotation. It reports whether a value follows,
// and otherwise consumes the end of the annotation.
func (r *javaReader) moreObjects() bool {
	for r.spend(markWork) {
		switch {
		case r.accept(tcBlockData):
			r.take(opaque, r.bigEndian(1))
		case r.accept(tcBlockDataLong):
			r.take(opaque, r.bigEndian(4))
		default:
			return !r.accept(tcEndBlockData)
		}
	}
	return false
}
