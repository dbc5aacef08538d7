// SPDX-License-Identifier: Apache-2.0

// Command mkzones packs a directory of compiled IANA time zones into the archive that brokers embed. The
// archive's comment is the database's release, such as 2026c.
//
//	go run ./broker/internal/clock/timetable/mkzones /usr/share/zoneinfo broker/internal/clock/timetable/zoneinfo.zip
package main

import (
	"archive/zip"
	"bytes"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: mkzones DIRECTORY ARCHIVE")
	}
	archive, err := pack(os.Args[1])
	if err == nil {
		err = os.WriteFile(os.Args[2], archive, 0o644) //nolint:gosec // a source file
	}
	if err != nil {
		log.Fatal(err)
	}
}

func pack(dir string) ([]byte, error) {
	release, names, err := readIndex(filepath.Join(dir, "tzdata.zi"))
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	archive := zip.NewWriter(&out)
	if err := archive.SetComment(release); err != nil {
		return nil, err
	}
	for _, name := range names {
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return nil, err
		}
		file, err := archive.Create(name)
		if err != nil {
			return nil, err
		}
		if _, err := file.Write(data); err != nil {
			return nil, err
		}
	}
	err = archive.Close()
	return out.Bytes(), err
}

// readIndex returns the release, and the sorted names of its zones and links. The directory also holds
// files that depend on the machine, such as localtime.
func readIndex(path string) (release string, names []string, _ error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return "", nil, err
	}
	for line := range strings.Lines(string(text)) {
		switch f := strings.Fields(line); {
		case len(f) < 3:
		case f[0] == "#" && f[1] == "version":
			release = f[2]
		case f[0] == "Z":
			names = append(names, f[1])
		case f[0] == "L":
			names = append(names, f[2])
		}
	}
	if release == "" || len(names) == 0 {
		return "", nil, fmt.Errorf("%s names no release or no zone", path)
	}
	slices.Sort(names)
	return release, names, nil
}
