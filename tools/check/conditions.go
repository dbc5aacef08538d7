// SPDX-License-Identifier: Apache-2.0

package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"strings"
)

// checkConditions refuses && as an operand of || without brackets. No linter has that rule.
func checkConditions(t *tree) []finding {
	var found []finding
	for _, name := range t.named(".go") {
		if strings.Contains(name, "/testdata/") {
			continue
		}
		positions := token.NewFileSet()
		file, err := parser.ParseFile(positions, name, t.files[name], parser.SkipObjectResolution)
		if err != nil {
			continue // the compiler reports it
		}
		for node := range ast.Preorder(file) {
			or, ok := node.(*ast.BinaryExpr)
			if ok && or.Op == token.LOR && (isAnd(or.X) || isAnd(or.Y)) {
				found = append(found, finding{
					path: name, line: positions.Position(or.OpPos).Line,
					message: "the condition mixes && and ||: write one case for each rule, or add brackets",
				})
			}
		}
	}
	return found
}

func isAnd(e ast.Expr) bool {
	binary, ok := e.(*ast.BinaryExpr)
	return ok && binary.Op == token.LAND
}
