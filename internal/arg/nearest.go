// SPDX-License-Identifier: Apache-2.0

package arg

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
