// SPDX-License-Identifier: Apache-2.0

// Package faults injects network, disk and clock faults into the brokers of a local cluster.
//
// Each broker maps a table from a file that the harness writes. A change takes effect at once, also
// in a frozen process, and needs no privileges. Traffic passes through no relay: while no fault is
// set, the only cost is reading a byte of memory. A broker without a table uses none of this code.
//
// The table has one byte for each port, because all processes of a local cluster share an address.
// Every connection within a cluster is dialed by a broker, which filters both directions.
//
// This package is not an API: it changes freely between releases.
package faults

import (
	"errors"
	"fmt"
	"os"
	"time"
)

// Fault is a set of faults.
type Fault byte

// The faults of a port.
const (
	DropSent     Fault = 1 << iota // traffic to the port is lost
	DropReceived                   // traffic from the port is lost
	Lossy                          // one packet in five is lost in each direction
	DropTCP                        // a firewall drops the port's TCP traffic, and admits UDP
)

// The faults of the [Disk] entry.
const (
	SlowFlush   Fault = 1 << iota // each flush takes 200 ms longer
	StallFlush                    // no flush returns
	NoSpace                       // files cannot be created or grow
	RemoteFlush                   // each flush takes 2 ms longer
)

// Disk is the entry for the broker's disk. No socket has port 0.
const Disk = 0

// Clock is the entry for the broker's wall clock. It holds the offset in seconds, as an int8.
const Clock = 1

// CatalogDisk is the entry for the disk under a joined node's catalog. It takes [StallFlush] and [NoSpace].
const CatalogDisk = 2

const tableSize = 1 << 16

// Create writes a table without faults.
func Create(path string) error { return os.WriteFile(path, make([]byte, tableSize), 0o600) }

// Set replaces one entry of the table at path.
func Set(path string, entry int, fault Fault) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte{byte(fault)}, int64(entry))
	return errors.Join(err, f.Close())
}

// Table is a broker's view of its faults. The mapping lasts as long as the process.
type Table []byte

// Open maps the table at path.
func Open(path string) (Table, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // only read
	if info, err := f.Stat(); err != nil || info.Size() != tableSize {
		return nil, fmt.Errorf("%s is not a fault table", path)
	}
	return mapTable(f)
}

func (t Table) has(entry int, fault Fault) bool { return Fault(t[entry])&fault != 0 }

// Now returns the wall time with the table's offset applied.
func (t Table) Now() time.Time { return time.Now().Add(time.Duration(int8(t[Clock])) * time.Second) }
