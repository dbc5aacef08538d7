// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"margay.dev/controlplane/postgrestest"
)

// container runs commands on a host, as one user, in its own root directory.
type container struct {
	*host
	lab                   *lab
	name, root, bin       string
	user                  syscall.Credential
	entrypoint, args, env []string
	main                  *exec.Cmd
}

func (l *lab) emptyContainer(name string, h *host) *container {
	c := &container{host: h, lab: l, name: name, root: fmt.Sprintf("%s/%s@%s", l.dir, name, h.ip), bin: "/usr/local/bin"}
	write(c.root+"/etc/nsswitch.conf", "hosts: files\n", 0o644)
	c.mount(c.root, "/", false)
	c.mount(l.dir+"/hosts", "/etc/hosts", true)
	check(os.Mkdir(c.root+"/proc", 0o755))
	check(unix.Mount("proc", c.root+"/proc", "proc", unix.MS_RDONLY, ""))
	return c
}

// margayContainer interprets the last stage of the Dockerfile.
func (l *lab) margayContainer(name string, h *host) *container {
	c := l.emptyContainer(name, h)
	_, stage, _ := strings.Cut(read(repository+"deploy/Dockerfile"), "FROM scratch\n")
	for line := range strings.Lines(stage) {
		instruction, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch words := strings.Fields(rest); instruction {
		case "COPY":
			switch source, target := words[len(words)-2], words[len(words)-1]; source {
			case "/margay":
				c.mount(binary(l.T), target, true)
			case "/empty":
				owner := parseUser(strings.TrimPrefix(words[1], "--chown="))
				directory(c.root+target, owner.Uid, owner.Gid, 0o755)
			}
		case "ENV":
			c.env = append(c.env, words...)
		case "USER":
			c.user = parseUser(rest)
		case "ENTRYPOINT":
			check(json.Unmarshal([]byte(rest), &c.entrypoint))
		case "CMD":
			check(json.Unmarshal([]byte(rest), &c.args))
		case "", "#", "EXPOSE":
		default:
			l.Fatalf("unsupported instruction: %s", line)
		}
	}
	return c
}

// servePostgres is a script that runs a server in $HOME/data, as the postgres image does.
const servePostgres = `cd
	if [ ! -e data/PG_VERSION ]; then
		echo "$POSTGRES_PASSWORD" > password
		initdb -U "$POSTGRES_USER" --pwfile password -E UTF8 --no-sync
		echo 'host all all all scram-sha-256' > data/pg_hba.conf
		echo "CREATE DATABASE $POSTGRES_USER" | postgres --single -F postgres
	fi
	exec postgres -F -h 0.0.0.0 -k '' -c dynamic_shared_memory_type=mmap`

// postgresContainer stands in for the postgres image, and reads its two variables. It runs the
// installed server in the machine's own root directory.
func (l *lab) postgresContainer(h *host) *container {
	const nobody = 65534
	dir, bin := directory(l.dir+"/postgres", nobody, nobody, 0o700), must(postgrestest.BinDir())
	return &container{
		host: h, lab: l, name: "postgres", bin: bin, user: syscall.Credential{Uid: nobody, Gid: nobody},
		env:        []string{"PATH=" + bin, "HOME=" + dir, "PGDATA=data"},
		entrypoint: []string{"/bin/sh", "-ec", servePostgres},
	}
}

// parseUser parses UID:GID. Anything else is root.
func parseUser(text string) (user syscall.Credential) {
	fmt.Sscanf(text, "%d:%d", &user.Uid, &user.Gid)
	return user
}

func directory(path string, uid, gid uint32, mode os.FileMode) string {
	check(os.MkdirAll(path, 0o755))
	check(os.Chown(path, int(uid), int(gid)))
	check(os.Chmod(path, mode))
	return path
}

func (c *container) mount(source, target string, readOnly bool) {
	if must(os.Stat(source)).IsDir() {
		check(os.MkdirAll(c.root+target, 0o755))
	} else {
		write(c.root+target, "", 0o644)
	}
	check(unix.Mount(source, c.root+target, "", unix.MS_BIND, ""))
	if readOnly {
		c.protect(target)
	}
}

// protect makes a mount read-only.
func (c *container) protect(target string) {
	check(unix.Mount("", c.root+target, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
}

func (c *container) command(args []string) *exec.Cmd {
	if c.user.Uid == 0 {
		c.lab.Fatalf("%s would run as root", c.name)
	}
	path := args[0]
	if !filepath.IsAbs(path) {
		path = filepath.Join(c.bin, path)
	}
	return &exec.Cmd{
		Path: path, Args: args, Dir: "/", Env: append([]string{"HOSTNAME=" + c.name}, c.env...),
		SysProcAttr: &syscall.SysProcAttr{Chroot: c.root, Credential: &c.user},
	}
}

// start runs the container's command.
func (c *container) start() {
	log := must(os.Create(filepath.Join(c.lab.dir, c.name+".log")))
	defer log.Close()
	c.main = c.command(slices.Concat(c.entrypoint, c.args))
	c.main.Stdout, c.main.Stderr = log, log
	check(c.do(c.main.Start))
}

// wait requires the container to exit successfully within Kubernetes' default grace period.
func (c *container) wait() {
	if c.main.ProcessState != nil {
		return
	}
	defer time.AfterFunc(30*time.Second, func() { c.main.Process.Kill() }).Stop()
	if err := c.main.Wait(); err != nil {
		c.lab.Fatalf("%s: %v", c.name, err)
	}
}

// stop signals the container, waits for it, and disconnects its host.
func (c *container) stop(signal syscall.Signal) {
	if c.main.Process.Signal(signal); signal == syscall.SIGKILL {
		c.main.Wait()
	}
	c.wait()
	check(c.do(func() error { return ip("link set eth0 down") }))
}

func (c *container) exec(args ...string) (out string, err error) {
	cmd := c.command(args)
	err = c.do(func() (err error) {
		out, err = output(cmd)
		return err
	})
	return out, err
}

// margay repeats a command in the container until it succeeds.
func (c *container) margay(args string) (out string) {
	c.lab.Helper()
	c.lab.await(args, func() (err error) {
		out, err = c.exec(strings.Fields("margay --timeout=30s " + args)...)
		return err
	})
	return out
}

func TestImageServesByDefault(t *testing.T) {
	isolated(t, func(l *lab) {
		c := l.margayContainer("single", l.newHost())
		c.start()
		c.margay("stream create orders")
		c.margay("pub orders first")
		c.stop(syscall.SIGTERM)
		c.host = l.newHost()
		c.start()
		if got := c.margay("sub orders --from earliest --end -o raw"); got != "first\n" {
			t.Errorf("after a restart the stream holds %q", got)
		}
	})
}
