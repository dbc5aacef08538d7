// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"margay.dev/internal/netem"
)

// link reflects IPv4 packets through a path, which serves both directions.
type link struct {
	path *netem.Path

	packets, dropped int // valid once relay has returned
}

func newLink(shape netem.Link) (*link, error) {
	l := &link{path: netem.NewPath(1)}
	return l, l.path.Set(shape)
}

// relay serves a device until it is closed.
func (l *link) relay(ctx context.Context, tun io.ReadWriter) (err error) {
	buf := make([]byte, 64<<10)
	read := func() ([]byte, error) {
		for {
			n, err := tun.Read(buf)
			if err != nil {
				return nil, err
			}
			if n >= 20 && buf[0]>>4 == 4 {
				l.packets++
				// Swapping source and destination leaves the IP, TCP and UDP checksums valid.
				return slices.Concat(buf[:12], buf[16:20], buf[12:16], buf[20:n]), nil
			}
		}
	}
	l.dropped, err = l.path.Packets(ctx, 0, read, func(packet []byte) error {
		_, err := tun.Write(packet)
		return err
	})
	if errors.Is(err, os.ErrClosed) {
		return nil
	}
	return fmt.Errorf("relay packets: %w", err)
}
