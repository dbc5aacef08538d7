// SPDX-License-Identifier: Apache-2.0

package hosttest

import (
	"encoding/hex"
	"os"
	"path"
	"strings"

	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// Install stops the host, and gives the log's first shard the batches of a file, which has one in hexadecimal
// on each line. They must be one segment of generation 1. The shard must have been opened, but not written to.
func (r *Rig) Install(id batch.LogID, file string) {
	r.T.Helper()
	r.Stop()
	must := func(err error) {
		if err != nil {
			r.T.Fatalf("install %s: %v", file, err)
		}
	}
	text, err := os.ReadFile(file)
	must(err)
	batches, err := hex.DecodeString(strings.ReplaceAll(string(text), "\n", ""))
	must(err)
	header := segment.Header{ID: id, Base: batch.Batch(batches).Sequence()}
	dir := r.Dir.ShardDir(id, 0)
	must(r.FS.MkdirAll(dir))
	must(vfs.WriteFile(r.FS, path.Join(dir, segment.Name(header.Base)), append(header.Append(nil), batches...)))
}
