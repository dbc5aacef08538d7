// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

// A name may have a variant, as in LICENSE-MIT, but only a document's extension: notice.go and
// license.sh are programs.
const nameSuffix = `([-_][\w-]+(\.\d+)*|\.(mit|bsd|apache2?))?(\.(txt|md|rst))?$`

var (
	licenseName = regexp.MustCompile(`(?i)^((un)?licen[sc]es?|copying)` + nameSuffix)
	noticeName  = regexp.MustCompile(`(?i)^(notices?|patents|copyright)` + nameSuffix)
	mplTitle    = regexp.MustCompile(`(?i)Mozilla Public License,?\s+(version|v\.)\s+2\.0`)
)

// notice is a text that must accompany the binary.
type notice struct {
	origin string // file or heading, relative to the component
	text   string
}

// notices returns the component's license and notice files, and then the notices in its source.
func (c *component) notices() ([]notice, error) {
	root := os.DirFS(c.root)
	var notices []notice
	for _, dir := range c.directories() {
		found, err := readNoticeFiles(root, dir)
		if err != nil {
			return nil, err
		}
		notices = append(notices, found...)
	}
	if c.kind == workspace {
		return notices, nil // its own code is under the repository's LICENSE
	}
	// A nested license covers only its directory. Its path does not match licenseName.
	if !slices.ContainsFunc(notices, func(n notice) bool { return licenseName.MatchString(n.origin) }) {
		if c.kind == standard {
			return nil, errors.New("GOROOT has no license file; build with an official Go distribution")
		}
		return nil, errors.New("the module has no license file, so it may not be distributed")
	}
	return appendSourceNotices(notices, root, c.sources)
}

// directories returns the root, and each directory from there to a file in the binary.
func (c *component) directories() []string {
	dirs := map[string]bool{".": true}
	for _, name := range slices.Concat(c.sources, c.embedded) {
		for dir := path.Dir(name); !dirs[dir]; dir = path.Dir(dir) {
			dirs[dir] = true
		}
	}
	return slices.Sorted(maps.Keys(dirs))
}

func readNoticeFiles(root fs.FS, dir string) ([]notice, error) {
	entries, err := fs.ReadDir(root, dir)
	if err != nil {
		return nil, err
	}
	var notices []notice
	for _, e := range entries {
		if e.IsDir() || (!licenseName.MatchString(e.Name()) && !noticeName.MatchString(e.Name())) {
			continue
		}
		name := path.Join(dir, e.Name())
		text, err := readText(root, name)
		if err != nil {
			return nil, err
		}
		if strings.TrimSpace(text) != "" {
			notices = append(notices, notice{name, text})
		}
	}
	return notices, nil
}

func readText(root fs.FS, name string) (string, error) {
	data, err := fs.ReadFile(root, name)
	return strings.Trim(strings.ReplaceAll(string(data), "\r\n", "\n"), "\n"), err
}

func underMPL(notices []notice) bool {
	return slices.ContainsFunc(notices, func(n notice) bool { return mplTitle.MatchString(n.text) })
}
