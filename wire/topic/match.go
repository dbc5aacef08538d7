// SPDX-License-Identifier: Apache-2.0

package topic

import "strings"

// Match reports whether the pattern matches the key. It does not allocate, and takes time linear in
// the key's length. In an invalid pattern, a misplaced "+" or "#" matches only itself.
func Match(pattern string, key []byte) bool {
	// Levels are short, so comparing bytes is faster than searching for each separator first.
	for p, k := 0, 0; ; p, k = p+1, k+1 { // both are at the start of a level
		oneByte := p+1 == len(pattern) || p+1 < len(pattern) && pattern[p+1] == '/'
		switch {
		case oneByte && pattern[p] == '#':
			return p+1 == len(pattern)
		case oneByte && pattern[p] == '+':
			p++
			for k < len(key) && key[k] != '/' {
				k++
			}
		default:
			for ; p < len(pattern) && pattern[p] != '/'; p, k = p+1, k+1 {
				if k == len(key) || key[k] != pattern[p] {
					return false
				}
			}
		}
		switch {
		case k == len(key):
			return p == len(pattern) || pattern[p:] == "/"+anyLevels
		case p == len(pattern) || key[k] != '/':
			return false
		}
	}
}

// Contains reports whether wider matches every key that narrower matches. Both must be valid. The
// result is exact: two patterns never list every possible name, so levels can be compared one by
// one.
func Contains(wider, narrower string) bool {
	if narrower == anyLevels {
		narrower = "+/#" // the same keys: every key has a first level
	}
	for {
		w, restW, moreW := strings.Cut(wider, "/")
		if w == anyLevels {
			return !moreW
		}
		n, restN, moreN := strings.Cut(narrower, "/")
		if n == anyLevels || w != anyLevel && w != n {
			return false
		}
		switch {
		case !moreN:
			return !moreW || restW == anyLevels
		case !moreW:
			return false
		}
		wider, narrower = restW, restN
	}
}

// ContainsPrefix reports whether the pattern matches every key that begins with prefix, byte for
// byte. A key may continue the prefix's last level, so only a wildcard covers that level.
func ContainsPrefix(pattern, prefix string) bool {
	for {
		p, restP, moreP := strings.Cut(pattern, "/")
		if p == anyLevels {
			return !moreP
		}
		level, rest, more := strings.Cut(prefix, "/")
		if !more {
			return p == anyLevel && restP == anyLevels
		}
		if !moreP || p != anyLevel && p != level {
			return false
		}
		pattern, prefix = restP, rest
	}
}
