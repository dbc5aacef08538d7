// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"fmt"
	"go/parser"
	"go/token"
	"path"
	"regexp"
	"strings"
	"unicode"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/extension"
	"github.com/yuin/goldmark/text"
)

// page is a parsed Markdown file.
type page struct {
	links    []excerpt // destinations of links and images
	snippets []excerpt // Go blocks
	anchors  map[string]bool
}

// excerpt is a piece of a page, with the number of its first line.
type excerpt struct {
	line int
	text string
}

var (
	markdown  = goldmark.New(goldmark.WithExtensions(extension.Table)).Parser()
	anchorTag = regexp.MustCompile(`<a\s+(?:id|name)="([^"]+)"`)
)

func parsePage(content string) page {
	source := []byte(content)
	p := page{anchors: make(map[string]bool)}
	lineOf := func(n ast.Node) int { return 1 + bytes.Count(source[:n.Pos()], []byte("\n")) }
	walk(markdown.Parse(text.NewReader(source)), func(n ast.Node) {
		switch n := n.(type) {
		case *ast.Link:
			p.links = append(p.links, excerpt{lineOf(n), string(n.Destination)})
		case *ast.Image:
			p.links = append(p.links, excerpt{lineOf(n), string(n.Destination)})
		case *ast.LinkReferenceDefinition:
			p.links = append(p.links, excerpt{lineOf(n), string(n.Destination)})
		case *ast.FencedCodeBlock:
			if string(n.Language(source)) == "go" {
				p.snippets = append(p.snippets, excerpt{lineOf(n) + 1, string(n.Lines().Value(source))})
			}
		case *ast.Heading:
			p.anchors[p.freeAnchor(slug(n, source))] = true
		case *ast.RawHTML:
			p.addAnchorTags(n.Segments.Value(source))
		case *ast.HTMLBlock:
			p.addAnchorTags(n.Lines().Value(source))
		}
	})
	return p
}

// walk calls visit for n and the nodes below it, in the order of the page.
func walk(n ast.Node, visit func(ast.Node)) {
	visit(n)
	for child := n.FirstChild(); child != nil; child = child.NextSibling() {
		walk(child, visit)
	}
}

func (p *page) addAnchorTags(html []byte) {
	for _, tag := range anchorTag.FindAllSubmatch(html, -1) {
		p.anchors[string(tag[1])] = true
	}
}

// freeAnchor numbers headings of the same text, as the pages that render them do.
func (p *page) freeAnchor(s string) string {
	if !p.anchors[s] {
		return s
	}
	for n := 1; ; n++ {
		if numbered := fmt.Sprintf("%s-%d", s, n); !p.anchors[numbered] {
			return numbered
		}
	}
}

// slug returns the anchor that GitHub gives a heading. The ids of goldmark differ from those.
func slug(heading *ast.Heading, source []byte) string {
	var title []byte
	walk(heading, func(n ast.Node) {
		if t, ok := n.(*ast.Text); ok {
			title = append(title, t.Value(source)...)
		}
	})
	var b strings.Builder
	for _, r := range strings.ToLower(string(title)) {
		switch {
		case r == ' ':
			b.WriteByte('-')
		case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsNumber(r):
			b.WriteRune(r)
		}
	}
	return b.String()
}

// checkLinks checks that each relative link leads to a file, and its anchor to a heading.
func checkLinks(t *tree) []finding {
	var found []finding
	pages := make(map[string]page)
	for _, name := range t.named(".md") {
		pages[name] = parsePage(t.files[name])
	}
	for _, name := range t.named(".md") {
		for _, link := range pages[name].links {
			if problem := t.checkLink(pages, name, link.text); problem != "" {
				found = append(found, finding{path: name, line: link.line, message: problem})
			}
		}
	}
	return found
}

func (t *tree) checkLink(pages map[string]page, from, link string) string {
	if strings.Contains(link, "://") || strings.HasPrefix(link, "mailto:") {
		return "" // not ours to promise
	}
	file, anchor, _ := strings.Cut(link, "#")
	target := from
	if strings.HasPrefix(file, "/") {
		return fmt.Sprintf("link %s: write it relative to this file", link)
	}
	if file != "" {
		target = path.Join(path.Dir(from), file)
	}
	if _, isFile := t.files[target]; !isFile && !t.dirs[target] {
		return fmt.Sprintf("link %s: %s does not exist", link, target)
	}
	if anchor == "" {
		return ""
	}
	if p, ok := pages[target]; !ok || !p.anchors[anchor] {
		return fmt.Sprintf("link %s: %s has no heading #%s", link, target, anchor)
	}
	return ""
}

// checkSnippets checks that Go code in pages parses as a file, declarations or statements. Examples
// that must also compile are Example functions, which pages quote.
func checkSnippets(t *tree) []finding {
	var found []finding
	for _, name := range t.named(".md") {
		for _, f := range parsePage(t.files[name]).snippets {
			if err := parseSnippet(f.text); err != nil {
				found = append(found, finding{path: name, line: f.line, message: fmt.Sprintf("Go snippet: %v", err)})
			}
		}
	}
	return found
}

func parseSnippet(code string) error {
	fset := token.NewFileSet()
	_, err := parser.ParseFile(fset, "", code, parser.SkipObjectResolution)
	if err == nil {
		return nil
	}
	if strings.HasPrefix(strings.TrimSpace(code), "package ") {
		return err
	}
	if _, err := parser.ParseFile(fset, "", "package p;"+code, parser.SkipObjectResolution); err == nil {
		return nil
	}
	_, err = parser.ParseFile(fset, "", "package p;func _() {"+code+"\n}", parser.SkipObjectResolution)
	return err
}
