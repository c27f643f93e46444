package main

import (
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"slices"
)

// A mistake is code that compiles, and in a plugin does not do what it says. It fails the build, so each
// rule leaves out the cases in which the code can be right.
type mistake struct {
	at   token.Pos
	text string
}

// hasOption says whether hostd.Plugin{…} sets this field to true.
func (m *module) hasOption(name string) bool {
	for _, s := range m.scopes {
		for node := range ast.Preorder(s.file) {
			if literal, ok := node.(*ast.CompositeLit); ok && s.isOfSDK(literal.Type, "Plugin") {
				for _, element := range literal.Elts {
					if pair, ok := element.(*ast.KeyValueExpr); ok && lastName(pair.Key) == name {
						value, isKnown := pair.Value.(*ast.Ident)
						if found := m.resolve(s, pair.Value); len(found) == 1 {
							value, isKnown = found[0].node.(*ast.Ident)
						}
						return isKnown && value.Name == "true"
					}
				}
			}
		}
	}
	return false
}

func (s *scope) isOfSDK(node ast.Expr, name string) bool {
	return node != nil && (types.ExprString(node) == s.sdk+"."+name || s.sdk == "." && types.ExprString(node) == name)
}

// mistakes returns those in the code of commands, in the order of the source.
func (m *module) mistakes() (found []mistake) {
	changes := map[ast.Node]*scope{}
	for _, s := range m.scopes {
		for node := range ast.Preorder(s.file) {
			if s.takesContext(node) {
				m.collect(s, node, changes)
			}
		}
	}
	// A variable that a command gives a value to begin with is meant for one call.
	isReset, keepsMemory := map[string]bool{}, m.hasOption("KeepsMemory")
	for node, s := range changes {
		for _, target := range targets(node) {
			if name, _ := rootOf(target); name != nil && !s.isLocal(name) && !isCounting(node) {
				isReset[s.directory+name.Name] = true
			}
		}
	}
	for _, node := range slices.SortedFunc(maps.Keys(changes), func(a, b ast.Node) int { return int(a.Pos() - b.Pos()) }) {
		if method := m.droppedError(changes[node], node); method != "" {
			const advice = "return it, or assign it to _ if that is intended"
			found = append(found, mistake{node.Pos(), "the error of " + method + " is dropped, so the other writes commit without it; " + advice})
		}
		for _, target := range targets(node) {
			switch name, field := rootOf(target); {
			case name == nil:
			case changes[node].isLocal(name):
				if field != "" && m.isRow(changes[node], name) && !changes[node].passesOn(name, field, node.End()) {
					const advice = "use the table's Update, or Put the row afterwards"
					found = append(found, mistake{node.Pos(), "this changes only a copy of the row; " + advice})
				}
			case isCounting(node) && !keepsMemory && !isReset[changes[node].directory+name.Name]:
				const advice = "count with a hostd.Counter or a table's NextID, or in a local variable"
				text := types.ExprString(target) + " returns to its first value after each call; " + advice
				found = append(found, mistake{node.Pos(), text})
			}
		}
	}
	return found
}

// takesContext says whether a node is a function that only a command, a job or a handler can call.
func (s *scope) takesContext(node ast.Node) bool {
	var function *ast.FuncType
	switch node := node.(type) {
	case *ast.FuncDecl:
		function = node.Type
	case *ast.FuncLit:
		function = node.Type
	}
	return function != nil && slices.ContainsFunc(function.Params.List, func(parameter *ast.Field) bool {
		pointer, ok := parameter.Type.(*ast.StarExpr)
		return ok && (s.isOfSDK(pointer.X, "Context") || s.isOfSDK(pointer.X, "View"))
	})
}

// collect adds the nodes of a function, and those of the functions that it calls. A method is unknown without types.
func (m *module) collect(s *scope, function ast.Node, nodes map[ast.Node]*scope) {
	if nodes[function] != nil {
		return
	}
	for node := range ast.Preorder(function) {
		nodes[node] = s
		if call, ok := node.(*ast.CallExpr); ok {
			for _, d := range m.resolve(s, withoutTypeArguments(call.Fun)) {
				if _, isFunction := d.node.(*ast.FuncDecl); isFunction && !d.isMethod {
					m.collect(d.scope, d.node, nodes)
				}
			}
		}
	}
}

func (s *scope) isLocal(name *ast.Ident) bool {
	return name.Obj != nil && s.file.Scope.Lookup(name.Name) != name.Obj
}

// methodCall returns x and "M" for x.M(…).
func methodCall(node ast.Expr) (receiver ast.Expr, name string) {
	if call, ok := node.(*ast.CallExpr); ok {
		if method, ok := call.Fun.(*ast.SelectorExpr); ok {
			return method.X, method.Sel.Name
		}
	}
	return nil, ""
}

func (m *module) isTable(s *scope, node ast.Expr) bool {
	return slices.ContainsFunc(m.resolve(s, node), func(d declaration) bool {
		_, made := d.sdkCall(d.node)
		return made == "NewTable"
	})
}

// isFromTable says whether a chain of calls begins with a table, or with one of its indexes.
func (m *module) isFromTable(s *scope, node ast.Expr) bool {
	if receiver, _ := methodCall(node); receiver != nil {
		return m.isFromTable(s, receiver)
	}
	return m.isTable(s, node) || slices.ContainsFunc(m.resolve(s, node), func(d declaration) bool {
		value, _ := d.node.(ast.Expr)
		table, _ := methodCall(value)
		return m.isTable(d.scope, table)
	})
}

// droppedError returns the method of a table whose error a statement ignores, or "".
func (m *module) droppedError(s *scope, node ast.Node) string {
	if statement, ok := node.(*ast.ExprStmt); ok {
		table, method := methodCall(statement.X)
		if m.isTable(s, table) && (method == "Insert" || method == "Update" || method == "Put" && m.hasUniqueIndex(table)) {
			return method
		}
	}
	return ""
}

// hasUniqueIndex says whether a table's Put can fail.
func (m *module) hasUniqueIndex(table ast.Expr) bool {
	for _, s := range m.scopes {
		for node := range ast.Preorder(s.file) {
			if method, ok := node.(*ast.SelectorExpr); ok && method.Sel.Name == "UniqueIndex" && lastName(method.X) == lastName(table) {
				return true
			}
		}
	}
	return false
}

// isRow says whether a local variable is declared as a row that was read, or as a slice of such rows.
func (m *module) isRow(s *scope, name *ast.Ident) bool {
	declared, ok := name.Obj.Decl.(*ast.AssignStmt)
	if !ok || len(declared.Rhs) != 1 {
		return false
	}
	value := declared.Rhs[0]
	if loop, ok := value.(*ast.UnaryExpr); ok && loop.Op == token.RANGE {
		value = loop.X
	}
	receiver, method := methodCall(value)
	return slices.Contains([]string{"Get", "First", "All", "Collect"}, method) && m.isFromTable(s, receiver)
}

// passesOn says whether a row is used as a whole, or the changed field can be read after its change.
func (s *scope) passesOn(row *ast.Ident, field string, after token.Pos) (isUsed bool) {
	var above []ast.Node
	ast.Inspect(s.file, func(node ast.Node) bool {
		if node == nil {
			above = above[:len(above)-1]
			return true
		}
		if use, ok := node.(*ast.Ident); ok && use.Obj == row.Obj && use.Pos() != row.Obj.Pos() && !onlyCounts(above[len(above)-1]) {
			outer := above
			if _, isItem := outer[len(outer)-1].(*ast.IndexExpr); isItem {
				outer = outer[:len(outer)-1]
			}
			selector, isField := outer[len(outer)-1].(*ast.SelectorExpr)
			call, isCall := outer[len(outer)-2].(*ast.CallExpr)
			isWhole := !isField || isCall && call.Fun == selector
			isUsed = isUsed || isWhole || selector.Sel.Name == field && isReadAfter(use, above, after)
		}
		above = append(above, node)
		return true
	})
	return isUsed
}

// onlyCounts finds len(rows) and for i := range rows.
func onlyCounts(node ast.Node) bool {
	call, isCall := node.(*ast.CallExpr)
	loop, isLoop := node.(*ast.RangeStmt)
	return isCall && lastName(call.Fun) == "len" || isLoop && loop.Value == nil
}

// isReadAfter says whether a use reads its variable, and can run after a position: it stands there, or in a loop or a closure.
func isReadAfter(use *ast.Ident, above []ast.Node, after token.Pos) bool {
	isLater := use.Pos() > after
	for _, node := range above {
		switch node := node.(type) {
		case *ast.ForStmt, *ast.RangeStmt, *ast.FuncLit:
			isLater = isLater || node.Pos() > use.Obj.Pos()
		case *ast.UnaryExpr:
			isLater = isLater || node.Op == token.AND
		}
		if slices.ContainsFunc(targets(node), func(target ast.Expr) bool { return target.Pos() == use.Pos() }) {
			return false
		}
	}
	return isLater
}

// targets returns what a statement changes.
func targets(node ast.Node) []ast.Expr {
	switch node := node.(type) {
	case *ast.AssignStmt:
		return node.Lhs
	case *ast.IncDecStmt:
		return []ast.Expr{node.X}
	}
	return nil
}

// rootOf returns a and b for a.b[c].d.
func rootOf(node ast.Expr) (name *ast.Ident, field string) {
	switch node := node.(type) {
	case *ast.SelectorExpr:
		if name, field = rootOf(node.X); field == "" {
			field = node.Sel.Name
		}
	case *ast.IndexExpr:
		return rootOf(node.X)
	case *ast.Ident:
		name = node
	}
	return name, field
}

// isCounting finds n++, n += 1 and n = n + 1, and their opposites.
func isCounting(node ast.Node) bool {
	assignment, ok := node.(*ast.AssignStmt)
	if !ok || assignment.Tok == token.ADD_ASSIGN || assignment.Tok == token.SUB_ASSIGN {
		return true
	}
	sum, ok := assignment.Rhs[0].(*ast.BinaryExpr)
	return ok && (sum.Op == token.ADD || sum.Op == token.SUB) && types.ExprString(sum.X) == types.ExprString(assignment.Lhs[0])
}
