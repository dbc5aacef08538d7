// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"errors"
	"strconv"
	"strings"

	"margay.dev/client"
)

const generationHelp = "; VERSION@GENERATION also fails if a failover lost that record"

// expectedVersion is the value of --if-version.
type expectedVersion struct{ version, generation uint64 }

func (v *expectedVersion) Type() string { return "uint64" }

func (v *expectedVersion) String() string { return strconv.FormatUint(v.version, 10) }

func (v *expectedVersion) Set(text string) (err error) {
	*v = expectedVersion{}
	version, generation, both := strings.Cut(text, "@")
	if v.version, err = strconv.ParseUint(version, 0, 64); err != nil || !both {
		return err
	}
	if v.generation, err = strconv.ParseUint(generation, 10, 64); err != nil || v.generation == 0 {
		return errors.New("want a generation of at least 1 after @")
	}
	return nil
}

func (v *expectedVersion) condition() client.Condition {
	return client.IfVersionOf(v.version, v.generation)
}
