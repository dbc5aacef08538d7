// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"margay.dev/wire/control"
)

// This file guards the fields that select keys: a group's filter, and a grant's keys and exceptions. If
// one loses its value, to an unset variable or to a # that begins a comment, it selects other keys
// than were meant, and often all. Templates leave unused fields blank, and release 0.10 applied those,
// so most doubts are only warnings.

const (
	quoteHash   = "if it begins with #, put it in quotes"
	maxWarnings = 10
	// maxCommentColumn keeps a file with one long line of blank values from taking quadratic time.
	maxCommentColumn = 1000
)

var (
	lineBreak = regexp.MustCompile(`\r\n|[\r\n\x{85}\x{2028}\x{2029}]`) // as the YAML parser counts lines
	// valueAsComment matches "#", "#general" and "#/eu" after an optional anchor, but not "# a remark".
	valueAsComment = regexp.MustCompile(`^\s*(&\S+\s+)?#(\S|\s*$)`)
)

// checkSelector returns an error if the value of a field that selects keys is certainly lost, and warns if
// it may be. If isItem is set, n is an item of the field's list.
func (d *decoder) checkSelector(n *yaml.Node, key string, isItem bool) error {
	null := n.Tag == "!!null"
	if key == "keys" && (null || n.Kind == yaml.SequenceNode && len(n.Content) == 0) {
		return errors.New("the value is missing, which would allow all keys; " + quoteHash)
	}
	if !null || !slices.Contains([]string{"filter", "prefixes", "patterns", "except"}, key) {
		return nil
	}
	blank := n.Value == "" // programs write null for a list that they do not use
	switch {
	case blank && valueAsComment.MatchString(d.restOfLine(n)):
		return errors.New("the value is missing; " + quoteHash + ", and otherwise remove the line")
	case isItem:
		d.warn(n, key, "an item is blank, and is read as an empty text")
	case blank && key == "filter":
		d.warn(n, key, "the value is blank, so the group gets every message; write {} if that is meant")
	case blank:
		d.warn(n, key, "the value is blank, and is ignored")
	}
	return nil
}

// restOfLine returns the text from n's position to the end of its line. The parser attaches a comment to
// different nodes, depending on what follows it, so only the text shows where the comment is.
func (d *decoder) restOfLine(n *yaml.Node) string {
	if d.lines == nil {
		d.lines = lineBreak.Split(string(d.text), -1)
	}
	if n.Line < 1 || n.Line > len(d.lines) || n.Column > maxCommentColumn {
		return ""
	}
	line, column := d.lines[n.Line-1], 1
	for i := range line {
		if column == n.Column {
			return line[i:]
		}
		column++
	}
	return ""
}

// warnOfEmptyFilter warns if a filter has lists, but nothing in them. Only a filter without any list,
// {}, deliberately selects every message.
func (d *decoder) warnOfEmptyFilter(n *yaml.Node, v reflect.Value) {
	f, ok := reflect.TypeAssert[*control.KeyFilter](v.Addr())
	if ok && len(n.Content) > 0 && len(f.Keys)+len(f.Prefixes)+len(f.Patterns) == 0 {
		key := n.Content[0]
		d.warn(key, key.Value, "the list is empty, so the group gets every message; add a value, or remove the filter")
	}
}

// warnOfComma warns of a value of a filter's list that may be meant as several. The configuration file
// splits such a value, but a key may contain a comma.
func (d *decoder) warnOfComma(n *yaml.Node, parent reflect.Type, key string) {
	if parent == reflect.TypeFor[control.KeyFilter]() && n.Style == 0 && strings.Contains(n.Value, ",") {
		d.warn(n, key, "the comma is part of a single value; write a list as [a, b], or put one value in quotes")
	}
}

func (d *decoder) warn(n *yaml.Node, key, text string) {
	if len(d.warnings) == maxWarnings {
		return
	}
	warning := fmt.Sprintf("line %d: %s: %s", n.Line, key, text)
	if !slices.Contains(d.warnings, warning) { // an alias repeats its node
		d.warnings = append(d.warnings, warning)
	}
}
