// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

// releasesPage has the table that maps each release to its commit.
const releasesPage = "CHANGELOG.md"

var (
	releaseRow = regexp.MustCompile("(?m)^\\| (\\d+\\.\\d+)[.\\d]* \\| `([0-9a-f]{7})[0-9a-f]*` \\|")
	// fragmentStart matches the words that can only continue a sentence. Other prepositions are left out,
	// because "in bytes", "by offset" and "for tests" are idiomatic.
	fragmentStart = regexp.MustCompile(`^(of|that|whose|and|which (is|are|was|were|has|have|may|can)|` +
		`(at|by|for|from|in|into|on|through|to|under|with) (which|whom|whose))\s`)
	// lintDirective matches a directive that precedes a comment on the same line.
	lintDirective = regexp.MustCompile(`^//nolint:\S+ `)
	// untypedContainers take the comment "of T" for the type of their elements, as in the standard library.
	untypedContainers = []string{"list.List", "*list.List", "sync.Map", "sync.Pool", "atomic.Value"}
)

// checkComments finds Go comments that are fragments, or that name a release by its commit. It reads every
// file, so that its result does not depend on the git history.
func checkComments(t *tree) []finding {
	releases := releaseRow.FindAllStringSubmatch(t.files[releasesPage], -1)
	var found []finding
	for _, name := range t.named(".go") {
		if strings.Contains(name, "/testdata/") {
			continue
		}
		positions := token.NewFileSet()
		file, err := parser.ParseFile(positions, name, t.files[name], parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			continue // the compiler reports it
		}
		report := func(c *ast.Comment, message string) {
			found = append(found, finding{path: name, line: positions.Position(c.Pos()).Line, message: message})
		}
		for _, c := range fragments(file) {
			report(c, fmt.Sprintf("the comment %q is a fragment: start with a noun, as in \"offset of the next record\"", commentText(c)))
		}
		for _, group := range file.Comments {
			for _, c := range group.List {
				for _, row := range releases {
					if number, commit := row[1], row[2]; strings.Contains(c.Text, commit) {
						report(c, "the comment names a release by its commit: write "+number)
					}
				}
			}
		}
	}
	return found
}

// fragments returns the comments of fields, variables and constants that make sense only if they are read as
// the rest of the declaration. Comments on statements are not examined: there, the same words often begin a
// sentence.
func fragments(file *ast.File) []*ast.Comment {
	var found []*ast.Comment
	examine := func(declared ast.Expr, groups ...*ast.CommentGroup) {
		untyped := declared != nil && slices.Contains(untypedContainers, types.ExprString(declared))
		for _, group := range groups {
			if group == nil {
				continue
			}
			text := commentText(group.List[0])
			namesElements := untyped && strings.HasPrefix(text, "of ")
			if fragmentStart.MatchString(text) && !namesElements {
				found = append(found, group.List[0])
			}
		}
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Field:
			examine(n.Type, n.Doc, n.Comment)
		case *ast.ValueSpec:
			examine(n.Type, n.Doc, n.Comment)
		case *ast.TypeSpec:
			examine(n.Type, n.Doc, n.Comment)
		}
		return true
	})
	return found
}

func commentText(c *ast.Comment) string {
	return strings.TrimPrefix(lintDirective.ReplaceAllString(c.Text, ""), "// ")
}
