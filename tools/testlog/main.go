// SPDX-License-Identifier: Apache-2.0

// Command testlog reads the events of `go test -json` that tools/test.sh has kept.
//
//	testlog slowest FILE...                 lists the slowest packages and tests
//	testlog require [-every] LIST FILE...   checks that the listed tests have passed
//
// It exits with 1 if a required test has not passed, and with 2 for other errors.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
)

var errFailed = errors.New("failed")

func main() {
	err := run(os.Args[1:], os.Stdout)
	if err == nil {
		return
	}
	fmt.Fprintln(os.Stderr, "testlog:", err)
	if errors.Is(err, errFailed) {
		os.Exit(1)
	}
	os.Exit(2)
}

func run(args []string, out io.Writer) error {
	if len(args) == 0 {
		return errors.New("a command is required: slowest or require")
	}
	flags := flag.NewFlagSet(args[0], flag.ContinueOnError)
	every := flags.Bool("every", false, "require every listed test, instead of one for each subject")
	if err := flags.Parse(args[1:]); err != nil {
		return err
	}
	switch args[0] {
	case "slowest":
		results, err := readResults(flags.Args())
		if err != nil {
			return err
		}
		printSlowest(out, results)
		return nil
	case "require":
		list, err := os.ReadFile(flags.Arg(0))
		if err != nil {
			return fmt.Errorf("read the required tests: %w", err)
		}
		results, err := readResults(flags.Args()[1:])
		if err != nil {
			return err
		}
		return requirePassed(string(list), results, *every)
	default:
		return fmt.Errorf("unknown command %q: want slowest or require", args[0])
	}
}
