package lua

// expressionStatement compiles a call or an assignment.
func (b *builder) expressionStatement() {
	first := b.suffixed()
	if first.form == formCall {
		b.results(&first, 0)
		return
	}
	targets := b.targets(first)
	b.expect('=')
	n, last := b.expressions()
	if n == len(targets) {
		if last.form == formCall || last.form == formVariadic {
			b.fetch(&last)
		}
		n--
		b.store(&targets[n], &last)
		targets = targets[:n]
	} else {
		b.adjust(len(targets), n, &last)
		b.free -= max(n-len(targets), 0)
	}
	for i := len(targets) - 1; i >= 0; i-- {
		value := inRegister(b.free - 1)
		b.store(&targets[i], &value)
	}
}

// assignmentTargets compiles the left-hand side of an assignment.
func (b *builder) targets(first expression) []expression {
	list := []expression{first}
	for {
		if last := list[len(list)-1]; last.form < formLocal || last.form > formIndexed {
			b.failAt("syntax error")
		}
		if !b.accept(',') {
			return list
		}
		next := b.suffixed()
		if next.form == formLocal {
			b.keep(list, next.at)
		}
		list = append(list, next)
		b.limit(len(list), maxDepth, "variables in assignment")
	}
}

// resolveConflict copies the local variable in register to a temporary if an earlier target of the
// same assignment uses that variable as its table or key.
func (b *builder) keep(targets []expression, register int) {
	used := false
	for i := range targets {
		t := &targets[i]
		if t.form == formIndexed && t.at == register {
			t.at, used = b.free, true
		}
		if t.form == formIndexed && t.key == register {
			t.key, used = b.free, true
		}
	}
	if used {
		b.emitABC(opMove, b.free, register, 0)
		b.reserve(1)
	}
}
