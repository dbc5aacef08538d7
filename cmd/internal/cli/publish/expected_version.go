// SPDX-License-Identifier: Apache-2.0

package publish

import (
	"errors"
	"strconv"
	"strings"

	"margay.dev/client"
)

// GenerationHelp ends the help of --if-version.
const GenerationHelp = "; VERSION@GENERATION also fails if a failover lost that record"

// ExpectedVersion is the value of --if-version.
type ExpectedVersion struct{ version, generation uint64 }

// Type names the flag's value in help.
func (v *ExpectedVersion) Type() string { return "uint64" }

func (v *ExpectedVersion) String() string { return strconv.FormatUint(v.version, 10) }

// Set parses VERSION or VERSION@GENERATION.
func (v *ExpectedVersion) Set(text string) (err error) {
	*v = ExpectedVersion{}
	version, generation, both := strings.Cut(text, "@")
	if v.version, err = strconv.ParseUint(version, 0, 64); err != nil || !both {
		return err
	}
	if v.generation, err = strconv.ParseUint(generation, 10, 64); err != nil || v.generation == 0 {
		return errors.New("want a generation of at least 1 after @")
	}
	return nil
}

// Condition returns the condition that the key has this version.
func (v *ExpectedVersion) Condition() client.Condition {
	return client.IfVersionOf(v.version, v.generation)
}
