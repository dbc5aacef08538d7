// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"margay.dev/bench/internal/report"
)

const reportName = "versus"

// loadPrevious reads the report that -only updates, and checks that this run fits into it.
func (c *comparison) loadPrevious() (err error) {
	if c.only == "" || c.out == "" || c.baseline != "" {
		return nil
	}
	switch c.previous, err = report.Read(c.out, reportName); {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return err
	case c.previous.Quick != c.quick:
		if c.published() {
			return errors.New("the published report differs in -quick: omit -only, or choose another -out")
		}
		c.say("replacing the report in %s: it differs in -quick", c.out)
		c.previous = nil
	}
	for _, r := range c.rows {
		if r.partial && c.published() {
			return fmt.Errorf("-only measures a part of row %s: add the row to update the published report", r.ID)
		}
	}
	return nil
}

// published reports whether the output directory is docs/benchmarks.
func (c *comparison) published() bool {
	out, err := filepath.Abs(c.out)
	return err == nil && out == filepath.Join(c.root, "docs", "benchmarks")
}

// save writes the report, and the README's figures if it is the published one.
func (c *comparison) save(r *report.Report) error {
	if c.out == "" || len(r.Log.Records) == 0 {
		return nil
	}
	if c.previous != nil {
		r = c.previous.Merged(r)
	}
	err := r.Write(c.out, reportName)
	if err == nil && c.published() && !c.quick && c.baseline == "" {
		err = r.WriteHeadline(filepath.Join(c.root, "README.md"))
	}
	return errors.Join(err, settle(c.out))
}
