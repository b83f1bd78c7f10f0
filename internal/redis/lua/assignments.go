package lua

// expressionStatement compiles a call or an assignment.
func (b *builder) expressionStatement() {
	first := b.suffixedExpr()
	if first.kind == exprCall {
		b.setResults(&first, 0)
		return
	}
	targets := b.assignmentTargets(first)
	b.expect('=')
	n, last := b.expressionList()
	if n == len(targets) {
		if last.kind == exprCall || last.kind == exprVararg {
			b.dischargeVars(&last)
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

func (b *builder) assignmentTargets(first expression) []expression {
	list := []expression{first}
	for {
		if last := list[len(list)-1]; last.kind < exprLocal || last.kind > exprIndexed {
			b.syntaxError("syntax error")
		}
		if !b.accept(',') {
			return list
		}
		next := b.suffixedExpr()
		if next.kind == exprLocal {
			b.resolveConflict(list, next.at)
		}
		list = append(list, next)
		b.checkLimit(len(list), maxDepth, "variables in assignment")
	}
}

// resolveConflict copies the local variable in the given register to a temporary if an earlier
// target of the same assignment uses that variable as its table or key.
func (b *builder) resolveConflict(targets []expression, register int) {
	used := false
	for i := range targets {
		t := &targets[i]
		if t.kind == exprIndexed && t.at == register {
			t.at, used = b.free, true
		}
		if t.kind == exprIndexed && t.key == register {
			t.key, used = b.free, true
		}
	}
	if used {
		b.emitABC(opMove, b.free, register, 0)
		b.reserve(1)
	}
}
