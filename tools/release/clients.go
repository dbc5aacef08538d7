// SPDX-License-Identifier: Apache-2.0

package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
)

// The clients need no compiler: one is pure Python, and the other's output is checked in. Their
// packages are therefore written here, and a release needs neither Python nor Node.
const (
	pythonDir     = "sdk/python/"
	typeScriptDir = "sdk/typescript/"
)

// writeClients writes the Python client's wheel and the TypeScript client's npm package to dist.
func writeClients(src *source, dist string) error {
	if err := writeWheel(src, dist); err != nil {
		return fmt.Errorf("build the wheel: %w", err)
	}
	if err := writeNPMPackage(src, dist); err != nil {
		return fmt.Errorf("build the npm package: %w", err)
	}
	return nil
}

// contents holds the files of a package, by their paths in it.
type contents map[string][]byte

// copy adds a file of the source, or all files below a directory whose name ends in a slash.
func (c contents) copy(src *source, from, to string) error {
	before := len(c)
	for name, f := range src.files {
		if rest, ok := strings.CutPrefix(name, from); ok && (rest == "" || strings.HasSuffix(from, "/")) {
			c[to+rest] = f.Data
		}
	}
	if len(c) == before {
		return fmt.Errorf("%s: %w", from, fs.ErrNotExist)
	}
	return nil
}

var preRelease = regexp.MustCompile(`^([\d.]+)(?:-(dev|alpha|beta|rc)\.?(\d*)(?:\.([a-z\d.]+))?)?$`)

// pythonVersion converts a semantic version to the normal form of PEP 440.
func pythonVersion(version string) (string, error) {
	m := preRelease.FindStringSubmatch(version)
	if m == nil {
		return "", fmt.Errorf("version %s has no Python form: its suffix must be dev, alpha, beta or rc", version)
	}
	version, phase, number, local := m[1], m[2], m[3], m[4]
	if phase != "" {
		version += map[string]string{"dev": ".dev", "alpha": "a", "beta": "b", "rc": "rc"}[phase] + cmp.Or(number, "0")
	}
	if local != "" {
		version += "+" + local
	}
	return version, nil
}

func wheelMetadata(src *source, version string) ([]byte, error) {
	var file struct {
		Project struct {
			Name, Description, Readme, License string
			RequiresPython                     string `toml:"requires-python"`
			Dependencies                       []string
		}
	}
	if _, err := toml.DecodeFS(src.files, pythonDir+"pyproject.toml", &file); err != nil {
		return nil, err
	}
	p := file.Project
	readme, err := src.files.ReadFile(pythonDir + p.Readme)
	if err != nil {
		return nil, err
	}
	text := fmt.Appendf(nil, "Metadata-Version: 2.4\nName: %s\nVersion: %s\nSummary: %s\n", p.Name, version, p.Description)
	text = fmt.Appendf(text, "License-Expression: %s\nLicense-File: LICENSE\nRequires-Python: %s\n", p.License, p.RequiresPython)
	for _, requirement := range p.Dependencies {
		text = fmt.Appendf(text, "Requires-Dist: %s\n", requirement)
	}
	return fmt.Appendf(text, "Description-Content-Type: text/markdown\n\n%s", readme), nil
}

func writeWheel(src *source, dist string) error {
	version, err := pythonVersion(src.version)
	if err != nil {
		return err
	}
	metadata, err := wheelMetadata(src, version)
	if err != nil {
		return err
	}
	info := "margay-" + version + ".dist-info/"
	files := contents{
		info + "METADATA": metadata,
		info + "WHEEL":    []byte("Wheel-Version: 1.0\nGenerator: margay-release\nRoot-Is-Purelib: true\nTag: py3-none-any\n"),
	}
	if err := errors.Join(files.copy(src, pythonDir+"src/", ""), files.copy(src, "LICENSE", info+"licenses/LICENSE")); err != nil {
		return err
	}
	var record []byte
	for _, name := range slices.Sorted(maps.Keys(files)) {
		sum := sha256.Sum256(files[name])
		record = fmt.Appendf(record, "%s,sha256=%s,%d\n", name, base64.RawURLEncoding.EncodeToString(sum[:]), len(files[name]))
	}
	files[info+"RECORD"] = fmt.Appendf(record, "%sRECORD,,\n", info)

	var out bytes.Buffer
	w := zip.NewWriter(&out)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		header := &zip.FileHeader{Name: name, Method: zip.Deflate, Modified: src.time}
		header.SetMode(0o644)
		file, err := w.CreateHeader(header)
		if err == nil {
			_, err = file.Write(files[name])
		}
		if err != nil {
			return err
		}
	}
	if err := w.Close(); err != nil {
		return err
	}
	return writeFile(filepath.Join(dist, "margay-"+version+"-py3-none-any.whl"), out.Bytes())
}

// npmManifest returns the package.json of a release.
func npmManifest(src *source) ([]byte, error) {
	text, err := src.files.ReadFile(typeScriptDir + "package.json")
	if err != nil {
		return nil, err
	}
	var fields map[string]any
	var ordered struct{ Exports json.RawMessage } // the first condition that matches wins
	if err := errors.Join(json.Unmarshal(text, &fields), json.Unmarshal(text, &ordered)); err != nil {
		return nil, err
	}
	fields["version"], fields["exports"] = src.version, ordered.Exports
	delete(fields, "scripts")
	delete(fields, "devDependencies")
	return json.MarshalIndent(fields, "", "  ")
}

func writeNPMPackage(src *source, dist string) error {
	manifest, err := npmManifest(src)
	if err != nil {
		return err
	}
	files := contents{"package/package.json": manifest}
	err = errors.Join(
		files.copy(src, typeScriptDir+"dist/", "package/dist/"),
		files.copy(src, typeScriptDir+"README.md", "package/README.md"),
		files.copy(src, "LICENSE", "package/LICENSE"),
	)
	if err != nil {
		return err
	}
	var out bytes.Buffer
	compressed := gzip.NewWriter(&out)
	w := tar.NewWriter(compressed)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(files[name])), ModTime: src.time})
		if err == nil {
			_, err = w.Write(files[name])
		}
		if err != nil {
			return err
		}
	}
	if err := errors.Join(w.Close(), compressed.Close()); err != nil {
		return err
	}
	return writeFile(filepath.Join(dist, "margay-"+src.version+".tgz"), out.Bytes())
}
