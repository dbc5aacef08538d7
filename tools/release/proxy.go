// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing/fstest"
	"time"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/module"
	"golang.org/x/mod/zip"
)

const modulePrefix = "margay.dev/"

// writeProxy writes the workspace's modules to proxy in the layout that GOPROXY=file:// reads.
func writeProxy(src *source, proxy string) error {
	text, err := src.files.ReadFile("go.work")
	if err != nil {
		return err
	}
	work, err := modfile.ParseWork("go.work", text, nil)
	if err != nil {
		return err
	}
	for _, use := range work.Use {
		if err := writeModule(src, path.Clean(use.Path), proxy); err != nil {
			return fmt.Errorf("package module %s: %w", use.Path, err)
		}
	}
	return nil
}

func writeModule(src *source, dir, proxy string) error {
	files := fstest.MapFS{}
	for name, f := range src.files {
		if name == versionFile {
			f = &fstest.MapFile{Data: fmt.Appendln(nil, src.version, src.commit)}
		}
		if relative, ok := strings.CutPrefix(name, dir+"/"); ok || name == "LICENSE" {
			files[relative] = f
		}
	}
	mod, err := files.ReadFile("go.mod")
	if err != nil {
		return err
	}
	m := module.Version{Path: modfile.ModulePath(mod), Version: "v" + src.version}
	if mod, err = pinModules(mod, m.Version); err != nil {
		return err
	}
	files["go.mod"] = &fstest.MapFile{Data: mod}

	var members []zip.File
	for _, name := range slices.Sorted(maps.Keys(files)) {
		members = append(members, moduleFile{files, name})
	}
	var archive bytes.Buffer
	if err := zip.Create(&archive, m, members); err != nil {
		return err
	}
	escaped, err := module.EscapeVersion(m.Version)
	if err != nil {
		return err
	}
	versions := filepath.Join(proxy, m.Path, "@v")
	info := fmt.Appendf(nil, `{"Version":%q,"Time":%q}`, m.Version, src.time.Format(time.RFC3339))
	return errors.Join(
		writeFile(filepath.Join(versions, "list"), []byte(m.Version+"\n")),
		writeFile(filepath.Join(versions, escaped+".info"), info),
		writeFile(filepath.Join(versions, escaped+".mod"), mod),
		writeFile(filepath.Join(versions, escaped+".zip"), archive.Bytes()),
	)
}

// pinModules rewrites a go.mod file to require Margay's modules at version instead of replacing them.
func pinModules(text []byte, version string) ([]byte, error) {
	f, err := modfile.Parse("go.mod", text, nil)
	if err != nil {
		return nil, err
	}
	for _, r := range f.Replace {
		if !strings.HasPrefix(r.Old.Path, modulePrefix) {
			return nil, fmt.Errorf("go.mod replaces %s, but importers would get the original", r.Old.Path)
		}
		if err := f.DropReplace(r.Old.Path, r.Old.Version); err != nil {
			return nil, err
		}
	}
	for _, r := range f.Require {
		if strings.HasPrefix(r.Mod.Path, modulePrefix) {
			if err := f.AddRequire(r.Mod.Path, version); err != nil {
				return nil, err
			}
		}
	}
	f.Cleanup()
	return f.Format()
}

// moduleFile implements [zip.File].
type moduleFile struct {
	files fs.FS
	name  string
}

func (f moduleFile) Path() string                 { return f.name }
func (f moduleFile) Lstat() (fs.FileInfo, error)  { return fs.Stat(f.files, f.name) }
func (f moduleFile) Open() (io.ReadCloser, error) { return f.files.Open(f.name) }
