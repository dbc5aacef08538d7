// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"net"
	"sync"
)

// power is a device's power supply. A cut closes the sockets before it stops the firmware, so the
// brokers notice only silence. One goroutine at a time may switch it.
type power struct {
	boots    int
	stop     context.CancelFunc
	firmware sync.WaitGroup

	mu      sync.Mutex
	on      bool
	sockets []net.PacketConn
}

func (p *power) isOn() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.on
}

// switchOn starts the firmware unless it is running. If it exits while powered, failed is called.
func (p *power) switchOn(firmware func(context.Context) error, failed func(error)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.on {
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	p.on, p.stop = true, stop
	p.boots++
	p.firmware.Go(func() {
		if err := firmware(ctx); p.isOn() {
			failed(err)
		}
	})
}

// switchOff cuts the power and waits for the firmware to return.
func (p *power) switchOff() {
	p.mu.Lock()
	if p.on {
		for _, s := range p.sockets {
			_ = s.Close() // the client may have closed it already
		}
		p.on, p.sockets = false, nil
		p.stop()
	}
	p.mu.Unlock()
	p.firmware.Wait()
}

// socket opens a UDP socket that works until the next power cut.
func (p *power) socket(ctx context.Context, _ string) (net.PacketConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.on {
		return nil, net.ErrClosed
	}
	s, err := new(net.ListenConfig).ListenPacket(ctx, "udp", "127.0.0.1:0")
	if err == nil {
		p.sockets = append(p.sockets, s)
	}
	return s, err
}
