// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// project is a program with two dependencies, one of which only Windows links.
var project = map[string]string{
	"go.mod": `module example.com/app
		go 1.26
		require (
			example.com/lib v1.2.3
			example.com/win v1.0.0
		)
		replace example.com/lib => ./lib
		replace example.com/win => ./win`,
	"main.go": `package main
		import (
			_ "embed"
			_ "example.com/lib/a/b"
		)
		//go:embed dist/app.js
		var script string
		func main() {}`,
	"main_windows.go":   `package main; import _ "example.com/win"`,
	"dist/app.js":       "",
	"dist/licenses.txt": "terms of the script",

	"lib/go.mod":         "module example.com/lib",
	"lib/LICENSE.md":     "Mozilla Public License, version 2.0\r\nCopyright 2020 Ann",
	"lib/NOTICE":         "notice of lib",
	"lib/a/LICENSE-MIT":  "terms of a",
	"lib/a/b/notice.go":  "// Copyright 2021 Ann. All rights reserved.\n\npackage b\n\n// Copyright (c) 2022 Bob\n",
	"lib/a/b/copied.go":  "package b\n\n/*\n * Copyright 2019 Eve\n *\n * Permission is hereby granted to all.\n */\n",
	"lib/unused/LICENSE": "terms of unused",

	"win/go.mod":  "module example.com/win",
	"win/win.go":  "package win",
	"win/COPYING": "terms of win",
}

func write(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// build writes the project to a new directory, and builds it for the host.
func build(t *testing.T) (dir, binary string) {
	t.Helper()
	t.Setenv("GOWORK", "off")
	dir = t.TempDir()
	binary = filepath.Join(dir, "app")
	write(t, dir, project)
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see what the go command reads
	cmd := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-o", binary)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return dir, binary
}

func TestNoticesCoverExactlyWhatIsLinked(t *testing.T) {
	dir, binary := build(t)
	t.Setenv("GOOS", "windows") // the binary's platform counts, not the environment's
	text, err := generate(t.Context(), dir, binary)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"\nexample.com/lib v1.2.3\n", "go mod download -json example.com/lib@v1.2.3\n",
		"notice of lib", "--- a/LICENSE-MIT ---\n\nterms of a\n", "terms of the script",
		"\nCopyright (c) 2022 Bob\n", "\nCopyright 2019 Eve\n\nPermission is hereby granted to all.\n",
		"\nGo standard library go1.", "The Go Authors", "--- PATENTS ---",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the notices lack %q", want)
		}
	}
	for _, unwanted := range []string{"example.com/win", "terms of unused", "package b", "2021 Ann", "\r", dir} {
		if strings.Contains(text, unwanted) {
			t.Errorf("the notices contain %q", unwanted)
		}
	}
}

func TestUnlicensedOrUnknownModuleIsRefused(t *testing.T) {
	dir, binary := build(t)
	refused := func(reason string) {
		t.Helper()
		if _, err := generate(t.Context(), dir, binary); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("error = %v, want %q", err, reason)
		}
	}
	// Neither an empty file, the NOTICE nor the nested license is the module's license.
	write(t, dir, map[string]string{"lib/LICENSE.md": "\n"})
	refused("example.com/lib v1.2.3: the module has no license file")

	write(t, dir, map[string]string{"go.mod": strings.Replace(project["go.mod"], "v1.2.3", "v1.2.4", 1)})
	refused("links example.com/lib v1.2.3, but this checkout does not")
}
