// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"time"
)

// config sets the length and the load of a run.
type config struct {
	Minutes     float64 `json:"minutes"`
	MBPerMinute int     `json:"mb_per_minute"`
	LifeMinutes float64 `json:"life_minutes"`
	Dir         string  `json:"dir,omitempty"`
	Margay      string  `json:"-"` // the binary
	JSON        bool    `json:"-"`
	Chaos       bool    `json:"-"`

	every time.Duration // between two samples
	row   time.Duration // time covered by one row of the table: a minute, or less in tests
}

func parse(args []string, stderr io.Writer) (*config, error) {
	c := &config{every: 2 * time.Second, row: time.Minute}
	f := flag.NewFlagSet("soak", flag.ContinueOnError)
	f.SetOutput(stderr)
	f.Float64Var(&c.Minutes, "minutes", 10, "length of the run, in minutes")
	f.IntVar(&c.MBPerMinute, "mb-per-minute", 1000, "megabytes that are published in a minute")
	f.Float64Var(&c.LifeMinutes, "life-minutes", 30, "minutes between rounds of kills and restarts")
	f.StringVar(&c.Dir, "dir", "", "directory for the node's data, which must not exist; default a temporary one")
	f.StringVar(&c.Margay, "margay", "bin/margay", "the binary to run")
	f.BoolVar(&c.JSON, "json", false, "print the report as JSON")
	f.BoolVar(&c.Chaos, "chaos", false, "then run a cluster under faults for the same time")
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	if f.NArg() > 0 {
		return nil, fmt.Errorf("argument %q: want flags only", f.Arg(0))
	}
	return c, c.validate()
}

func (c *config) validate() error {
	var errs []error
	if c.Minutes <= 0 {
		errs = append(errs, fmt.Errorf("minutes %v: want more than 0", c.Minutes))
	}
	if c.MBPerMinute < 1 {
		errs = append(errs, fmt.Errorf("mb-per-minute %d: want at least 1", c.MBPerMinute))
	}
	if c.LifeMinutes <= 0 {
		errs = append(errs, fmt.Errorf("life-minutes %v: want more than 0", c.LifeMinutes))
	}
	return errors.Join(errs...)
}

func (c *config) duration() time.Duration { return time.Duration(c.Minutes * float64(time.Minute)) }
func (c *config) life() time.Duration     { return time.Duration(c.LifeMinutes * float64(time.Minute)) }
