// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"margay.dev/internal/child"
	"margay.dev/wire/control"
)

// maxCheckedLogs bounds the logs of each preset that the faults aim at.
const maxCheckedLogs = 100

// userCheck judges a program that need not write a history; see [Config.Check].
type userCheck struct {
	command string
	env     []string
	dir     string // receives its output
	api     *control.Client
	builtIn []string // the logs that existed before the program began
}

// newUserCheck must be called after the built-in workloads have created their logs.
func newUserCheck(ctx context.Context, command string, env []string, dir string, api *control.Client) (c *userCheck, err error) {
	c = &userCheck{command: command, env: env, dir: dir, api: api}
	c.builtIn, err = c.logs(ctx)
	return c, err
}

// logs returns the program's logs in the default namespace, as the catalog has them.
func (c *userCheck) logs(ctx context.Context) (names []string, err error) {
	for _, preset := range presets {
		page, err := c.api.Logs(preset).List(ctx, control.DefaultTenant, control.DefaultNamespace, "", maxCheckedLogs)
		if err != nil {
			return nil, err
		}
		for _, log := range page.Items {
			if !slices.Contains(c.builtIn, log.Name) {
				names = append(names, log.Name)
			}
		}
	}
	return names, nil
}

// run returns an error unless the command succeeds before ctx ends.
func (c *userCheck) run(ctx context.Context) error {
	output, err := os.Create(filepath.Join(c.dir, "check.log"))
	if err != nil {
		return err
	}
	defer output.Close()                            //nolint:errcheck // it is not buffered
	cmd := exec.Command("/bin/sh", "-c", c.command) //nolint:noctx // its whole group is ended below
	cmd.Env, cmd.Stdout, cmd.Stderr = c.env, output, output
	p, err := child.Start(cmd)
	if err != nil {
		return err
	}
	select {
	case <-p.Exited():
	case <-ctx.Done():
		p.Terminate(time.Second)
		return withOutput("the check did not end in time", output.Name())
	}
	if !p.Wait().Success() {
		return withOutput(fmt.Sprint("the check ended with ", p.Wait()), output.Name())
	}
	return nil
}
