// SPDX-License-Identifier: Apache-2.0

package supervisor

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"margay.dev/cluster/local"
	"margay.dev/cmd/internal/exit"
	"margay.dev/internal/child"
	"margay.dev/storage/vfs"
)

// requestTimeout is longer than any wait of the supervisor.
const requestTimeout = 150 * time.Second

// started is the one line that a background supervisor prints.
type started struct {
	Error, Do string
	Exit      int
}

// Spawn runs `margay cluster supervise` in the background, and returns when its cluster is ready.
func Spawn(ctx context.Context, cfg local.Config) error {
	input, err := json.Marshal(cfg)
	if err != nil {
		return err
	}
	cmd := exec.Command(cfg.Binary, "cluster", "supervise") //nolint:noctx // outlives this command
	cmd.Stdin, cmd.SysProcAttr = bytes.NewReader(input), detached()
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return fmt.Errorf("start the cluster's supervisor: %w", err)
	}
	defer context.AfterFunc(ctx, func() { _ = cmd.Process.Signal(syscall.SIGTERM) })()
	var result started
	if err := json.NewDecoder(stdout).Decode(&result); err != nil {
		return fmt.Errorf("the cluster's supervisor ended: %w", errors.Join(err, cmd.Wait()))
	}
	if result.Error != "" {
		_ = cmd.Wait() // it has reported why
		return &exit.Error{Err: errors.New(result.Error), Code: result.Exit, Do: result.Do}
	}
	return nil
}

// Background is the process that [Spawn] starts.
func Background(ctx context.Context, in io.Reader, out io.Writer) error {
	var cfg local.Config
	if err := json.NewDecoder(in).Decode(&cfg); err != nil {
		return exit.Misuse("this command is run by `margay cluster up`: %w", err)
	}
	// Restarts must still work after `go run` has deleted the binary or a build has replaced it.
	cfg.Binary = child.Self(cfg.Binary)
	err := Run(ctx, cfg, func() error { return json.NewEncoder(out).Encode(started{}) })
	if err != nil {
		report := exit.Describe(err, exit.Writes)
		_ = json.NewEncoder(out).Encode(started{err.Error(), report.Do, report.Exit}) // Spawn may have returned
	}
	return err
}

// Do asks the supervisor in dir to perform an action, and returns the processes afterwards.
func Do(ctx context.Context, dir, action string, names ...string) ([]local.Process, error) {
	return Send(ctx, dir, Request{Action: action, Names: names})
}

// Send is [Do] for an action with parameters.
func Send(ctx context.Context, dir string, action Request) ([]local.Process, error) {
	none := &exit.Error{
		Err: fmt.Errorf("no local cluster is running in %s", dir), Code: exit.NotThere, Do: "start one with `margay cluster up`",
	}
	var to endpoint
	if text, err := os.ReadFile(filepath.Join(dir, endpointName)); err != nil || json.Unmarshal(text, &to) != nil {
		return nil, none
	}
	if lock, err := vfs.OS().Lock(filepath.Join(dir, lockName)); err == nil { // the supervisor has died
		_ = lock.Close()
		return nil, none
	}
	body, err := json.Marshal(action)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, to.URL, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+to.Secret)
	req.Close = true
	reply, err := (&http.Client{Timeout: requestTimeout}).Do(req)
	if err != nil {
		return nil, exit.NoAnswer(err, "the cluster's supervisor")
	}
	defer reply.Body.Close()
	var res response
	if err := json.NewDecoder(reply.Body).Decode(&res); err != nil {
		return nil, fmt.Errorf("read the supervisor's response (%s): %w", reply.Status, err)
	}
	if res.Error != "" {
		return nil, &exit.Error{Err: errors.New(res.Error), Code: res.Exit, Do: "see `margay cluster status`"}
	}
	return res.Processes, nil
}

// Down ends the cluster in dir and deletes its files. It reports whether there was one.
func Down(ctx context.Context, dir string) (bool, error) {
	marker := filepath.Join(dir, lockName)
	if _, err := os.Stat(marker); errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for {
		lock, err := claim(dir)
		if err == nil {
			err = errors.Join(os.Remove(marker), lock.Close())
			_ = os.Remove(dir) // stays if it holds the user's own files
			return true, err
		}
		if !errors.Is(err, vfs.ErrLocked) || ctx.Err() != nil {
			return true, err
		}
		_, _ = Do(ctx, dir, "down") // fails while the supervisor starts or ends; the lock decides
		time.Sleep(50 * time.Millisecond)
	}
}
