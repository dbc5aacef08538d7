// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"

	"margay.dev/storage/vfs"
)

// maxStamp limits the bytes read from an identity file.
const maxStamp = 64 << 10

// ErrIncomplete means that a data directory has data but no identity file.
var ErrIncomplete = errors.New("the data directory's identity file is missing")

// Identity names the node that opens a data directory.
type Identity struct {
	Node    string
	Cluster string
	// Random gives the bytes of a new disk id; nil means crypto/rand.
	Random io.Reader
}

// Validate reports every missing field.
func (id Identity) Validate() error {
	var errs []error
	if id.Node == "" {
		errs = append(errs, errors.New("node id is empty"))
	}
	if id.Cluster == "" {
		errs = append(errs, errors.New("cluster id is empty"))
	}
	return errors.Join(errs...)
}

// stamp is the content of the identity file.
type stamp struct {
	FormatVersion int    `json:"format_version"`
	Node          string `json:"node"`
	Cluster       string `json:"cluster"`
	Disk          string `json:"disk"`
	Starts        uint64 `json:"starts"`
	features
}

func newStamp(id Identity) (*stamp, error) {
	disk, err := newDiskID(id.Random)
	if err != nil {
		return nil, err
	}
	return &stamp{FormatVersion: firstFormat, Node: id.Node, Cluster: id.Cluster, Disk: disk}, nil
}

func newDiskID(random io.Reader) (string, error) {
	if random == nil {
		random = rand.Reader
	}
	var disk [16]byte
	if _, err := io.ReadFull(random, disk[:]); err != nil {
		return "", fmt.Errorf("generate a disk id: %w", err)
	}
	return hex.EncodeToString(disk[:]), nil
}

// sectorSize is the unit that a disk writes atomically.
const sectorSize = 512

// encode pads the bytes to whole sectors.
func (s *stamp) encode() []byte {
	data, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		panic(err) // strings and integers always encode
	}
	pad := sectorSize - (len(data)+1)%sectorSize
	return append(append(data, bytes.Repeat([]byte(" "), pad%sectorSize)...), '\n')
}

// write replaces the identity file. A node must be able to start on a full disk to free space, so
// in that case the file is overwritten in place. That is atomic as long as it fits in one sector.
func (s *stamp) write(fsys vfs.FS, dir string) error {
	name, data := path.Join(dir, identityName), s.encode()
	err := vfs.WriteFile(fsys, name, data)
	if !vfs.IsFull(err) || len(data) > sectorSize {
		return err
	}
	f, openErr := fsys.OpenFile(name)
	if openErr != nil {
		return err
	}
	size, sizeErr := f.Size()
	if sizeErr == nil && size == int64(len(data)) {
		if _, err = f.WriteAt(data, 0); err == nil {
			err = f.Sync()
		}
	}
	return errors.Join(err, f.Close())
}

// readStamp reads the identity file and checks that id may open dir. It returns nil for a new
// directory, and writes nothing.
func readStamp(fsys vfs.FS, dir string, id Identity) (*stamp, error) {
	s, err := loadStamp(fsys, dir)
	if errors.Is(err, vfs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return s, s.admits(id)
}

// loadStamp reads the identity file. It returns [vfs.ErrNotExist] only for a new directory.
func loadStamp(fsys vfs.FS, dir string) (*stamp, error) {
	// List before reading. Another process may be initializing dir, and it writes the identity file
	// before any data.
	notNew := checkNew(fsys, dir)
	data, err := vfs.ReadFile(fsys, path.Join(dir, identityName), maxStamp)
	if errors.Is(err, vfs.ErrNotExist) && notNew != nil {
		return nil, notNew
	}
	if err != nil {
		return nil, err
	}
	return parseStamp(data)
}

// checkNew fails if dir contains anything but the remains of an interrupted first start.
func checkNew(fsys vfs.FS, dir string) error {
	names, err := fsys.List(dir)
	if errors.Is(err, vfs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		// A freshly made file system has lost+found in its root.
		return name == lockName || name == identityName+vfs.TempSuffix || name == "lost+found"
	})
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("%w: there is no %s, but the directory contains %q; restore the file from a backup, or move the data away to start empty",
		ErrIncomplete, identityName, names)
}

func parseStamp(data []byte) (*stamp, error) {
	// The version first: a newer release may have other fields.
	var version struct {
		FormatVersion int `json:"format_version"`
	}
	if err := json.Unmarshal(data, &version); err != nil {
		return nil, fmt.Errorf("%s: %w; restore the file from a backup", identityName, err)
	}
	if version.FormatVersion > newestFormat {
		return nil, fmt.Errorf("%w: it has format version %d, this release reads up to %d; use a newer release",
			ErrNewerFormat, version.FormatVersion, newestFormat)
	}
	var s stamp
	dec := json.NewDecoder(bytes.NewReader(data))
	dec.DisallowUnknownFields()
	err := dec.Decode(&s)
	if err == nil && dec.More() {
		err = errors.New("unexpected data after the JSON object")
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w; restore the file from a backup", identityName, err)
	}
	if s.FormatVersion < 1 || s.Node == "" || s.Cluster == "" || s.Disk == "" {
		return nil, fmt.Errorf("%s: a field is missing; restore the file from a backup", identityName)
	}
	return &s, nil
}

// admits returns an error if the directory belongs to another node or cluster.
func (s *stamp) admits(id Identity) error {
	if s.Node == id.Node && s.Cluster == id.Cluster {
		return nil
	}
	return fmt.Errorf("%w: it was created by node %q in cluster %q, but this is node %q in cluster %q; "+
		"start with the directory of this node, or with the node and cluster of this directory",
		ErrForeign, s.Node, s.Cluster, id.Node, id.Cluster)
}

// ReadIdentity returns the node and cluster that own a data directory, without writing to it. If
// the directory is new or empty, it returns [ErrNotExist].
func ReadIdentity(fsys vfs.FS, dir string) (Identity, error) {
	s, err := loadStamp(fsys, dir)
	if err != nil {
		return Identity{}, fmt.Errorf("read identity of %s: %w", dir, err)
	}
	return Identity{Node: s.Node, Cluster: s.Cluster}, nil
}
