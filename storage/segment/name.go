// SPDX-License-Identifier: Apache-2.0

package segment

import (
	"fmt"
	"strconv"
	"strings"
)

// Suffixes of the two kinds of files.
const (
	Suffix      = ".seg"
	IndexSuffix = ".idx"
)

const digits = 20 // digits of the largest sequence, so that names sort as sequences do

// Name is the file name of the segment whose first batch has this sequence.
func Name(base uint64) string { return fmt.Sprintf("%0*d%s", digits, base, Suffix) }

// IndexName is the file name of that segment's index.
func IndexName(base uint64) string { return fmt.Sprintf("%0*d%s", digits, base, IndexSuffix) }

// ParseName parses a name produced by [Name] or [IndexName]. For any other name, ok is false.
func ParseName(name string) (base uint64, suffix string, ok bool) {
	if len(name) != digits+len(Suffix) {
		return 0, "", false
	}
	suffix = name[digits:]
	if (suffix != Suffix && suffix != IndexSuffix) || strings.TrimLeft(name[:digits], "0123456789") != "" {
		return 0, "", false
	}
	base, err := strconv.ParseUint(name[:digits], 10, 64)
	return base, suffix, err == nil
}

// timeIndexSuffix is unknown to [ParseName], so that its callers ignore these files.
const timeIndexSuffix = ".tix"

// TimeIndexName is the file name of a segment's index of record timestamps.
func TimeIndexName(base uint64) string { return fmt.Sprintf("%0*d%s", digits, base, timeIndexSuffix) }

// ParseTimeIndexName parses a name produced by [TimeIndexName]. For any other name, ok is false.
func ParseTimeIndexName(name string) (base uint64, ok bool) {
	stem, ok := strings.CutSuffix(name, timeIndexSuffix)
	if !ok {
		return 0, false
	}
	base, _, ok = ParseName(stem + Suffix)
	return base, ok
}
