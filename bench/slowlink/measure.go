// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"golang.org/x/sync/errgroup"
)

const datagrams = 3000

// measure uses loopback as the tests do, and fails if it is better than the link. It sets no bounds in
// the other direction, which a busy machine would exceed.
func measure(out io.Writer) error {
	roundTrip, err := timeHandshake()
	if err != nil {
		return err
	}
	// Small datagrams stay far below the rate, so only the random loss drops any.
	arrived, _, err := sendDatagrams(1, time.Millisecond)
	if err != nil {
		return err
	}
	loss := 1 - float64(arrived)/datagrams
	const size = 1400
	arrived, took, err := sendDatagrams(size, time.Millisecond/3)
	if err != nil {
		return err
	}
	rate := float64(arrived*size*8) / (took - shape.Delay).Seconds()
	found := fmt.Sprintf("a round trip of %v, %.1f Mbit/s and %.1f%% loss", roundTrip.Round(time.Millisecond), rate/1e6, loss*100)
	if roundTrip < 2*shape.Delay || rate > float64(shape.Rate) || loss == 0 {
		return fmt.Errorf("the link is not in effect: measured %s", found)
	}
	_, err = fmt.Fprintln(out, "measured", found)
	return err
}

func timeHandshake() (time.Duration, error) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return 0, err
	}
	start := time.Now()
	conn, err := net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr))
	if err != nil {
		return 0, errors.Join(err, listener.Close())
	}
	return time.Since(start), errors.Join(conn.Close(), listener.Close())
}

// sendDatagrams returns the number that has arrived, and the time until the last one did.
func sendDatagrams(size int, interval time.Duration) (arrived int, took time.Duration, err error) {
	conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return 0, 0, err
	}
	start := time.Now()
	var g errgroup.Group
	g.Go(func() error {
		for i := range datagrams {
			time.Sleep(time.Until(start.Add(time.Duration(i) * interval)))
			if _, err := conn.WriteTo(make([]byte, size), conn.LocalAddr()); err != nil {
				return err
			}
		}
		return nil
	})
	err = conn.SetReadDeadline(start.Add(datagrams*interval + time.Second))
	for err == nil {
		if _, err = conn.Read(make([]byte, size)); err == nil {
			arrived++
			took = time.Since(start)
		}
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = nil
	}
	return arrived, took, errors.Join(err, g.Wait(), conn.Close())
}
