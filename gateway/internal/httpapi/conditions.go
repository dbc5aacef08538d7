// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"encoding/hex"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"margay.dev/client"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Conditional documents the headers that [parseConditions] reads.
type Conditional struct {
	IfMatch     string `header:"If-Match" doc:"Proceed only if the key has one of these ETags; * for any value"`
	IfNoneMatch string `header:"If-None-Match" doc:"Proceed only if the key has none of these ETags; * for a missing key"`
}

// conditions holds the entity tags of If-Match and If-None-Match, or nil for an absent header.
// Version 0 stands for a missing key.
type conditions struct{ match, noneMatch []string }

func (c *call) hasConditions() bool {
	return len(c.r.Header["If-Match"])+len(c.r.Header["If-None-Match"]) > 0
}

func parseConditions(h http.Header) (c conditions, err error) {
	if c.match, err = parseTags(h, "If-Match"); err == nil {
		c.noneMatch, err = parseTags(h, "If-None-Match")
	}
	return c, err
}

// parseTags refuses an empty or malformed list, so that a mistake never makes a write unconditional.
func parseTags(h http.Header, name string) (tags []string, err error) {
	for _, list := range h[name] {
		for tag := range strings.SplitSeq(list, ",") {
			tag = strings.TrimSpace(tag)
			strong := strings.TrimPrefix(tag, "W/")
			if tag != "*" && (strings.Count(strong, `"`) != 2 || strong[0] != '"' || !strings.HasSuffix(strong, `"`)) {
				return nil, badRequest(`%s %.50q: want *, ETags or quoted versions, such as "7"`, name, list)
			}
			tags = append(tags, tag)
		}
	}
	return tags, nil
}

// etag returns the entity tag of a version. It includes the cache's id, because versions start over
// if the cache is recreated.
func etag(id batch.LogID, version uint64) string {
	return `"` + strconv.FormatUint(version, 10) + tagEnd(id)
}

func tagEnd(id batch.LogID) string { return "-" + hex.EncodeToString(id[:8]) + `"` }

// in reduces the tags of the given cache to bare versions, such as "7". Those of another cache then
// match nothing. A caller may also send a bare version, which applies to any cache.
func (c conditions) in(id batch.LogID) conditions {
	reduce := func(tags []string) []string {
		tags = slices.Clone(tags)
		for i, tag := range tags {
			if version, ok := strings.CutSuffix(tag, tagEnd(id)); ok {
				tags[i] = version + `"`
			}
		}
		return tags
	}
	return conditions{reduce(c.match), reduce(c.noneMatch)}
}

func listed(tags []string, version uint64, prefix string) bool {
	return version != 0 && (slices.Contains(tags, "*") || slices.Contains(tags, prefix+control.ETag(version)))
}

func (c conditions) matches(version uint64) bool {
	return c.match == nil || listed(c.match, version, "")
}

func (c conditions) holds(version uint64) bool {
	return c.matches(version) && !listed(c.noneMatch, version, "") && !listed(c.noneMatch, version, "W/")
}

// noVersion is a version that no key has.
const noVersion = math.MaxInt64

// exact reports whether the conditions hold for at most one version, so that the first conflict is final.
func (c conditions) exact() bool {
	if c.match == nil {
		return slices.Contains(c.noneMatch, "*")
	}
	return len(c.match) == 1 && c.match[0] != "*"
}

// apply calls write, a compare-and-swap, until it succeeds or finds a version that breaks the
// conditions. It returns the new or the offending version. Conflicts reveal the current version, so
// the caller needs no permission to read.
//
// A write is final if none follows its conflict, so only a final one may fence the request's copies. If
// fenceCopies is set, a failure always ends with one.
func (c conditions) apply(fenceCopies bool, write func(expected uint64, final bool) (uint64, error)) (uint64, error) {
	var expected uint64
	if c.match != nil {
		expected, _ = strconv.ParseUint(strings.Trim(c.match[0], `"`), 10, 63) // only a first guess
	}
	if !c.holds(expected) {
		expected = noVersion
	}
	for {
		version, err := write(expected, c.exact())
		current, _, conflict := client.CurrentVersion(err)
		if !conflict {
			return version, err
		}
		expected = current
		if c.holds(current) {
			continue
		}
		if fenceCopies && !c.exact() {
			version, err = write(noVersion, true)
			if _, _, conflict = client.CurrentVersion(err); !conflict { // a copy may be stored by now
				return version, err
			}
		}
		failed := preconditionFailed(current)
		code.From(failed).Details = code.From(err).Details // they show whether the write is fenced
		return current, failed
	}
}

func preconditionFailed(version uint64) error {
	state := "does not exist"
	if version != 0 {
		state = "has version " + strconv.FormatUint(version, 10)
	}
	return withStatus(http.StatusPreconditionFailed, code.New(code.Conflict, "the condition failed: the key %s", state))
}
