// SPDX-License-Identifier: Apache-2.0

package powercut

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// savedCopy is a backup or a standby. Each call makes a node's directory of it, on a new disk.
type savedCopy func() (*memfs.FS, string)

func (p *primary) saveBackup() savedCopy {
	saved := memfs.New(nil)
	p.backUp(saved, fullDir, nil)
	return func() (*memfs.FS, string) {
		d := saved.Clone()
		restore(p.t, importer{faultfs.Wrap(d), p.t}, fullDir)
		return d, restoredDir
	}
}

func (p *primary) saveStandby() savedCopy {
	saved := p.copyOnce()
	return func() (*memfs.FS, string) {
		d := saved.Clone()
		promoteOnce(p.t, d)
		return d, standbyDir
	}
}

// Each round writes, saves a copy, writes more, and loses the node. Any copy so far then replaces it.
func TestNoVersionRepeatsAcrossRestoresAndPromotions(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) { checkNoVersionRepeats(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func checkNoVersionRepeats(t *testing.T, random *rand.Rand) {
	p := startPrimary(t)
	var version, offset uint64 // the highest so far
	write := func() {
		put, err := p.client.Cache(cache).Put(await.Within(t), "k", []byte("v"))
		must(t, err)
		ack, err := p.client.Publisher(tiered).Publish(await.Within(t), client.Record{})
		must(t, err)
		if put <= version || ack.Offset < offset {
			t.Fatalf("got version %d after %d, and offset %d after %d", put, version, ack.Offset, offset)
		}
		version, offset = put, ack.Offset+1
	}
	var copies []savedCopy
	for range 6 {
		write()
		save := []func() savedCopy{p.saveBackup, p.saveStandby}[random.IntN(2)]
		copies = append(copies, save())
		write()
		p.client.Close() // or it would keep dialing
		p.Stop()
		time.Sleep(time.Millisecond << random.IntN(12))
		d, dir := copies[random.IntN(len(copies))]()
		p = startOn(t, d, dir)
	}
	write()
}

// The lost node has finished the import, and written more.
func TestRestoredImportSkipsWhenItEnds(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		p := startPrimary(t)
		p.importLogs()
		saved := p.saveBackup()
		finishAndWrite := func() uint64 {
			caches := p.source.REST.Logs(control.PresetCache)
			_, err := caches.Update(t.Context(), control.DefaultTenant, control.DefaultNamespace, gappedCache, 0, control.LogPatch{ImportSource: new("")})
			must(t, err)
			version, err := p.client.Cache(gappedCache).Put(await.Within(t), "k", []byte("v"))
			must(t, err)
			return version
		}
		lost := finishAndWrite()
		if lost != importedEnd+1 {
			t.Errorf("without a restore, the first version after the import is %d", lost)
		}
		p.Stop()
		d, dir := saved()
		p = startOn(t, d, dir)
		if version := finishAndWrite(); version <= lost {
			t.Errorf("got version %d after %d", version, lost)
		}
	})
}
