// SPDX-License-Identifier: Apache-2.0

// Command notices prints the licenses and notices of the third-party code and data in a binary.
// Run it in the checkout that the binary was built from, with the same Go version:
//
//	go run ./cmd/internal/notices bin/margay > THIRD_PARTY_NOTICES
//
// The binary may be for any platform. The command imports only the standard library, so the
// image's build downloads nothing for it.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"
)

const introduction = `Margay is under the Apache License 2.0. Its binary also contains the following code and data,
which are under their own terms.
`

const mplSource = `This module is under the Mozilla Public License 2.0. Its source is the Go module %s,
which any Go module proxy serves. To get it, run:

    go mod download -json %[1]s
`

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "notices:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 1 {
		return errors.New("usage: notices BINARY")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	text, err := generate(ctx, ".", args[0])
	if err != nil {
		return err
	}
	_, err = os.Stdout.WriteString(text)
	return err
}

// generate returns the notices of a binary that was built in dir. Its error names every component
// without a license. The text holds no local path or time, so that releases are reproducible.
func generate(ctx context.Context, dir, binary string) (string, error) {
	components, err := linkedComponents(ctx, dir, binary)
	if err != nil {
		return "", err
	}
	var out strings.Builder
	var failures []error
	out.WriteString(introduction)
	for _, c := range components {
		notices, err := c.notices()
		if err != nil {
			failures = append(failures, fmt.Errorf("read the notices of %s: %w", c.title(), err))
		}
		if len(notices) == 0 {
			continue
		}
		fmt.Fprintf(&out, "\n%s\n%s\n%[1]s\n", strings.Repeat("=", 80), c.title())
		if c.kind == dependency && underMPL(notices) {
			fmt.Fprintf(&out, "\n"+mplSource, c.name+"@"+c.version)
		}
		for _, n := range notices {
			fmt.Fprintf(&out, "\n--- %s ---\n\n%s\n", n.origin, n.text)
		}
	}
	return out.String(), errors.Join(failures...)
}
