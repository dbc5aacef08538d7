// SPDX-License-Identifier: Apache-2.0

package main

import (
	"io/fs"
	"regexp"
	"slices"
	"strings"
)

var (
	// comment matches a run of line comments, or a block comment, that starts a line.
	comment       = regexp.MustCompile(`(?m)(?:^[ \t]*//.*\n?)+|^/\*(?s:.*?)\*/`)
	commentMarker = regexp.MustCompile(`(?m)^[ \t]*(//|/?\*+/?) ?|\*/$`)

	// copyright matches a line such as "Copyright (c) 2009, 2014 Holder", and captures the holder.
	copyright = regexp.MustCompile(`(?m)^.*Copyright (?:\([cC]\) |© )?\d{4}[-\d, ]*(.*?)\.?(?: +All [rR]ights [rR]eserved\.?)?$`)
	// grant matches the first words of the MIT, BSD and ISC licenses.
	grant = regexp.MustCompile(`Permission is hereby granted|Redistribution and use in|Permission to use, copy`)
)

// appendSourceNotices appends the licenses and copyright holders that only comments state. Code that
// was copied from another project often has no other notice, as with the runtime's memmove.
func appendSourceNotices(notices []notice, root fs.FS, sources []string) ([]notice, error) {
	stated := func(text string) bool {
		return slices.ContainsFunc(notices, func(n notice) bool { return strings.Contains(n.text, text) })
	}
	for _, name := range slices.Sorted(slices.Values(sources)) {
		source, err := readText(root, name)
		if err != nil {
			return nil, err
		}
		for _, block := range legalComments(source) {
			if grant.MatchString(block) {
				if text := licenseIn(block); !stated(text) {
					notices = append(notices, notice{"from " + name, text})
				}
				continue
			}
			for _, match := range copyright.FindAllStringSubmatch(block, -1) {
				if line, holder := match[0], match[1]; !stated(holder) {
					notices = append(notices, notice{"from " + name, strings.TrimSpace(line)})
				}
			}
		}
	}
	return notices, nil
}

// legalComments returns the comments that have a copyright or a license, without their markers.
func legalComments(source string) []string {
	// The search for comments is slow, and most files have only one copyright, in the first line.
	end := -1
	for _, word := range []string{"Copyright", "Permission ", "Redistribution "} {
		end = max(end, strings.LastIndex(source, word))
	}
	var blocks []string
	for offset := 0; offset <= end; {
		span := comment.FindStringIndex(source[offset:])
		if span == nil {
			break
		}
		block := source[offset+span[0] : offset+span[1]]
		offset += span[1]
		if strings.Contains(block, "Copyright") || grant.MatchString(block) {
			blocks = append(blocks, commentMarker.ReplaceAllString(block, ""))
		}
	}
	return blocks
}

// licenseIn drops the documentation that precedes a comment's first copyright line, or follows a
// rule below its license.
func licenseIn(block string) string {
	start := grant.FindStringIndex(block)[0]
	if length := strings.Index(block[start:], "\n===="); length >= 0 {
		block = block[:start+length]
	}
	if span := copyright.FindStringIndex(block[:start]); span != nil {
		block = block[span[0]:]
	}
	return strings.TrimSpace(block)
}
