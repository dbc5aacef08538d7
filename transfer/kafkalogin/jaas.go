// SPDX-License-Identifier: Apache-2.0

package kafkalogin

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// jaas is the value of sasl.jaas.config.
type jaas struct {
	module  string // the class of the login module, without its package
	options map[string]string
}

var (
	jaasHead   = regexp.MustCompile(`^([\w.$]+)\s+(?i:required|requisite|sufficient|optional)\b`)
	jaasOption = regexp.MustCompile(`(?s)^\s*([\w.-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)'|([^\s;"']+))`)
	jaasEscape = regexp.MustCompile(`(?s)\\.`)
)

// parseJAAS parses MODULE FLAG NAME="VALUE"...; with any final semicolon. An empty text has no options.
func parseJAAS(text string) (jaas, error) {
	j := jaas{options: map[string]string{}}
	if text == "" {
		return j, nil
	}
	head := jaasHead.FindStringSubmatch(text)
	if head == nil {
		return j, errors.New(`sasl.jaas.config: want MODULE required NAME="VALUE" ...;`)
	}
	j.module = head[1][strings.LastIndexByte(head[1], '.')+1:]
	rest, last := text[len(head[0]):], j.module
	for option := jaasOption.FindStringSubmatch(rest); option != nil; option = jaasOption.FindStringSubmatch(rest) {
		last = option[1]
		j.options[last] = jaasEscape.ReplaceAllStringFunc(option[2]+option[3], unescape) + option[4]
		rest = rest[len(option[0]):]
	}
	if rest = strings.TrimSpace(rest); rest != "" && rest != ";" {
		return j, fmt.Errorf(`sasl.jaas.config: after %s, want NAME="VALUE" or the final semicolon`, last)
	}
	return j, nil
}

// unescape follows Java's StreamTokenizer, with which Kafka reads the line.
func unescape(escape string) string {
	if i := strings.Index("abfnrtv", escape[1:]); i >= 0 {
		return "\a\b\f\n\r\t\v"[i : i+1]
	}
	return escape[1:]
}

// take returns an option and removes it, so that those which remain are not understood.
func (j jaas) take(name string) string {
	value := j.options[name]
	delete(j.options, name)
	return value
}
