// SPDX-License-Identifier: Apache-2.0

// Package userinput interprets what people type and save: text files in the encodings of editors and
// shells, paths that begin with "~", and mistyped names.
package userinput

import (
	"os"
	"path/filepath"
	"strings"
)

// ExpandHome replaces a leading "~" with home. Shells do not expand it in --flag=~/x, in quotes or
// in a file. A path that exists as written is returned unchanged, so data kept there is still found.
func ExpandHome(path, home string) string {
	if home == "" || (path != "~" && !strings.HasPrefix(path, "~/")) {
		return path
	}
	if _, err := os.Lstat(path); err == nil {
		return path
	}
	return filepath.Join(home, path[1:])
}

// Nearest returns the name that is closest to a mistyped one, or "" if none is close.
func Nearest(name string, names []string) string {
	best, at := "", 3 // at most two edits
	for _, n := range names {
		if d := distance(name, n); d < at && d < len(n)/2+1 {
			best, at = n, d
		}
	}
	return best
}

// distance returns the edit distance between a and b.
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost++
			}
			diagonal = row[j+1]
			row[j+1] = min(cost, row[j+1]+1, row[j]+1)
		}
	}
	return row[len(b)]
}
