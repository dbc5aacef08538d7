// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/process"
	"margay.dev/internal/child"
	"margay.dev/internal/ports"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

const (
	poisonJobs = 60
	poisonJob  = "21"
)

// Q2, with a process for each worker. Each has one handler, so only the poison may become a dead letter.
func TestPoisonJobThroughEveryWorker(t *testing.T) {
	python := os.Getenv("MARGAY_TEST_PYTHON")
	if python == "" {
		t.Skip("needs Python and Node.js with the clients' dependencies: run ./task test-poison")
	}
	free, err := ports.Free(1)
	must(t, err)
	kafka := ports.Address(free[0])
	n := process.Start(t, process.Config{Args: []string{"--kafka-dev", "--set", "kafka.listen=" + kafka}})
	sdk, err := filepath.Abs("../../../sdk/python/src")
	must(t, err)
	env := child.Environ("MARGAY_CONTEXT="+n.ContextFile(), "KAFKA_BROKERS="+kafka, "PYTHONPATH="+sdk)
	self, err := os.Executable()
	must(t, err)
	const script = `job=$(cat); echo $job; [ $job != ` + poisonJob + ` ] || { [ $0 != crash ] || kill -9 $PPID; exit 1; }`

	for kind, x := range map[string]struct {
		command  []string // QUEUE and FAILURE are replaced
		attempts []int
	}{
		"handle":     {[]string{self, workerArgument, "handle", "QUEUE", "FAILURE"}, []int{1, 3}},
		"messages":   {[]string{self, workerArgument, "messages", "QUEUE", "FAILURE"}, []int{1, 3}},
		"work":       {[]string{process.Binary(t), "work", "QUEUE", "--group", "g", "--", "sh", "-c", script, "FAILURE"}, []int{1, 3}},
		"http":       {[]string{self, workerArgument, "http", "QUEUE", "FAILURE"}, []int{1, 3}},
		"python":     {[]string{python, "testdata/poison/worker.py", "QUEUE", "FAILURE"}, []int{1, 3}},
		"typescript": {[]string{"node", "testdata/poison/worker.mjs", "QUEUE", "FAILURE"}, []int{1, 3}},
		// With one attempt, a whole poll has started, and a close is free.
		"share": {[]string{self, workerArgument, "share", "QUEUE", "FAILURE"}, []int{3}},
	} {
		for _, failure := range []string{"crash", "throw"} {
			for _, attempts := range x.attempts {
				queue := fmt.Sprint(kind, "-", failure, "-", attempts)
				var command []string
				for _, word := range x.command {
					command = append(command, strings.NewReplacer("QUEUE", queue, "FAILURE", failure).Replace(word))
				}
				_, err := n.Control().CreateQueue(within(t), "default", "default", control.QueueSpec{Name: queue})
				must(t, err)
				q := n.Connect().Queue(queue)
				t.Run(queue, func(t *testing.T) {
					t.Parallel()
					checkPoison(t, q, attempts, command, env)
				})
			}
		}
	}
}

// checkPoison restarts a worker until its group has finished all jobs.
func checkPoison(t *testing.T, q *client.Queue, attempts int, command, env []string) {
	group := q.Group("g")
	// A crash goes unnoticed for up to an ack wait.
	must(t, group.Ensure(within(t), client.GroupConfig{MaxAttempts: attempts, AckWait: 5 * time.Second, Backoff: []time.Duration{time.Millisecond}}))
	for i := range poisonJobs {
		q.PushAsync(within(t), client.Record{Value: fmt.Append(nil, i+1)})
	}
	must(t, q.Flush(within(t)))

	var started, stderr bytes.Buffer
	for life, finished := 1, false; !finished; life++ {
		if life > attempts+1 {
			t.Fatalf("%d workers have failed; their output:\n%.4000s", life-1, &stderr)
		}
		cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
		cmd.Env, cmd.Stdout, cmd.Stderr = env, &started, &stderr
		worker, err := child.Start(cmd)
		must(t, err)
		await.Poll{Every: 100 * time.Millisecond, Limit: patience}.True(t, "the worker's end or the last job", func() bool {
			info, err := group.Info(within(t))
			finished = err == nil && info.Totals.Acked+info.Dead == poisonJobs
			return finished || !worker.Alive()
		})
		_ = worker.Kill() // it may have ended
		worker.Wait()
	}

	starts := map[string]int{}
	for job := range strings.FieldsSeq(started.String()) {
		starts[job]++
	}
	for job, n := range starts {
		if n > attempts {
			t.Errorf("job %s started %d times", job, n)
		}
	}
	var dead []string
	for m, err := range group.DeadLetters(within(t)) {
		must(t, err)
		dead = append(dead, string(m.Value))
	}
	if len(starts) != poisonJobs || len(dead) != 1 || dead[0] != poisonJob {
		t.Errorf("%d jobs started, and the dead letters are %v", len(starts), dead)
	}
}
