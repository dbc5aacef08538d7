// SPDX-License-Identifier: Apache-2.0

package netem

import "time"

// The lags of [Link.Late]: before a retransmission, after it, and after an election.
const shortLag, mediumLag, longLag = 30 * time.Millisecond, 300 * time.Millisecond, 3 * time.Second

const maxLatePackets = 1024 // packets of one flow and lag

// lags draws whether a packet is late. The caller holds mu.
func (p *Path) lags() bool { return p.link.Late != 0 && p.random.Float64() < p.link.Late }

// drawLag returns the lag of a datagram's late copy, or zero, and whether a copy arrives on time.
func (p *Path) drawLag() (lag time.Duration, onTime bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.lags() {
		return 0, true
	}
	lags := [...]time.Duration{shortLag, mediumLag, longLag}
	return lags[p.random.IntN(len(lags))], p.random.IntN(2) == 0
}

// detours holds a flow's late datagrams. Each lag has its own queue, which is thus in order of arrival.
type detours struct {
	start func(<-chan *parcel) // begins to deliver a new queue
	byLag map[time.Duration]chan *parcel
}

// send reports false if the queue is full.
func (d *detours) send(data []byte, due time.Time, lag time.Duration) bool {
	if d.byLag == nil {
		d.byLag = map[time.Duration]chan *parcel{}
	}
	if d.byLag[lag] == nil {
		d.byLag[lag] = make(chan *parcel, maxLatePackets)
		d.start(d.byLag[lag])
	}
	select {
	case d.byLag[lag] <- &parcel{data, due.Add(lag)}:
		return true
	default:
		return false
	}
}

func (d *detours) close() {
	for _, queue := range d.byLag {
		close(queue)
	}
}
