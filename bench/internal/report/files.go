// SPDX-License-Identifier: Apache-2.0

package report

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// Read loads the report that [Report.Write] saved.
func Read(dir, name string) (*Report, error) {
	file := filepath.Join(dir, name+".json")
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var r Report
	if err := json.Unmarshal(text, &r); err != nil {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	if r.Log == nil || r.Log.About == nil {
		return nil, fmt.Errorf("read %s: not a benchmark report", file)
	}
	return &r, nil
}

// Write saves name.json, name.md and name.svg in dir. It replaces each file atomically.
func (r *Report) Write(dir, name string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	base := filepath.Join(dir, name)
	return errors.Join(replace(base+".json", r.encode), replace(base+".md", r.Page), replace(base+".svg", r.Plot))
}

func (r *Report) encode(w io.Writer) error {
	e := json.NewEncoder(w)
	e.SetIndent("", " ")
	return e.Encode(r)
}

func replace(file string, write func(io.Writer) error) error {
	var b bytes.Buffer
	if err := write(&b); err != nil {
		return fmt.Errorf("write %s: %w", file, err)
	}
	if err := os.WriteFile(file+".new", b.Bytes(), 0o644); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

// These lines enclose the generated part of the README.
const (
	headlineBegin = "<!-- Figures written by `go run ./bench/versus`; do not edit. -->"
	headlineEnd   = "<!-- End of figures. -->"
)

// WriteHeadline replaces the generated figures in the project's README.
func (r *Report) WriteHeadline(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	before, rest, _ := strings.Cut(string(text), headlineBegin)
	_, after, found := strings.Cut(rest, headlineEnd)
	if !found {
		return fmt.Errorf("update %s: want the lines %s and %s", file, headlineBegin, headlineEnd)
	}
	return replace(file, func(w io.Writer) error {
		var figures strings.Builder
		if err := r.render(&figures, "headline"); err != nil {
			return err
		}
		_, err := io.WriteString(w, before+headlineBegin+figures.String()+headlineEnd+after)
		return err
	})
}
