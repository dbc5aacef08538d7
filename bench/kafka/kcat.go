// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"margay.dev/cluster/load"
)

// kcat is a consumer in a kcat process, whose librdkafka gets other codecs than franz-go.
type kcat struct {
	stop    context.CancelFunc
	running sync.WaitGroup
}

// startKcat reads the topic, in a group if one is named. It calls joined once that has assigned partitions.
func (s *system) startKcat(ctx context.Context, sub load.Subscription, group string, joined func()) (io.Closer, error) {
	args := []string{"-b", strings.Join(s.seeds, ","), "-d", "protocol", "-f", ".", "-X", "auto.offset.reset=earliest"}
	if group == "" {
		args = append(args, "-C", "-e", "-t", s.topic)
	} else {
		args = append(args, "-u", "-G", group, s.topic)
	}
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	cmd := exec.CommandContext(ctx, "kcat", args...)
	cmd.Stdout = dots(sub.Each)
	log, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		stop()
		return nil, err
	}
	k := &kcat{stop: stop}
	k.running.Go(func() {
		last := s.readKcatLog(log, joined)
		if err := cmd.Wait(); err != nil && ctx.Err() == nil {
			sub.Fail(fmt.Errorf("kcat: %w: %s", err, last))
		}
	})
	return k, nil
}

// readKcatLog counts the bytes of the Fetch responses, and returns the last line.
func (s *system) readKcatLog(log io.Reader, joined func()) (last string) {
	response := regexp.MustCompile(`Received FetchResponse \(v\d+, (\d+) bytes`)
	for lines := bufio.NewScanner(log); lines.Scan(); {
		last = lines.Text()
		if m := response.FindStringSubmatch(last); m != nil {
			n, _ := strconv.ParseInt(m[1], 10, 64) // the pattern admits only digits
			s.fetched.bytes.Add(n)
		} else if strings.Contains(last, "assigned:") {
			joined()
		}
	}
	return last
}

func (k *kcat) Close() error {
	k.stop()
	k.running.Wait()
	return nil
}

// dots reports a record, without its value, for each byte that kcat prints.
type dots func([]byte)

func (each dots) Write(p []byte) (int, error) {
	for range p {
		each(nil)
	}
	return len(p), nil
}
