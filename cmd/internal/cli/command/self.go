// SPDX-License-Identifier: Apache-2.0

package command

import (
	"os"
	"os/exec"
	"strings"
)

// Self is how a user can call this binary again: by its bare name when that finds this very file, by its
// path otherwise (`go run` and fresh builds are not on the PATH).
func (p *Process) Self() string {
	path := p.Executable
	if path == "" {
		return "margay"
	}
	if found, err := exec.LookPath("margay"); err == nil && sameFile(found, path) {
		return "margay"
	}
	return QuoteForShell(path)
}

func sameFile(a, b string) bool {
	one, err := os.Stat(a)
	if err != nil {
		return false
	}
	other, err := os.Stat(b)
	return err == nil && os.SameFile(one, other)
}

// QuoteForShell makes a pasted path one word.
func QuoteForShell(s string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-./,:@%+="
	if strings.Trim(s, plain) == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
