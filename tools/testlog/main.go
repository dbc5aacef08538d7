// SPDX-License-Identifier: Apache-2.0

// Command testlog reads the output of `go test -json`.
//
//	testlog print [-v]                      prints standard input as `go test` would
//	testlog slowest FILE...                 lists the slowest packages and tests
//	testlog require [-every] LIST FILE...   checks that the listed tests have passed
//
// It exits with 1 if a test has failed or a required one has not passed, and with 2 for other errors.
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
	err := run(os.Args[1:], os.Stdin, os.Stdout)
	if err == nil {
		return
	}
	fmt.Fprintln(os.Stderr, "testlog:", err)
	if errors.Is(err, errFailed) {
		os.Exit(1)
	}
	os.Exit(2)
}

func run(args []string, in io.Reader, out io.Writer) error {
	if len(args) == 0 {
		return errors.New("a command is required: print, slowest or require")
	}
	flags := flag.NewFlagSet(args[0], flag.ContinueOnError)
	every := flags.Bool("every", false, "require every listed test, instead of one for each subject")
	verbose := flags.Bool("v", false, "print the output of tests that pass too")
	if err := flags.Parse(args[1:]); err != nil {
		return err
	}
	switch args[0] {
	case "print":
		return printEvents(in, out, *verbose)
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
		return fmt.Errorf("unknown command %q: want print, slowest or require", args[0])
	}
}
