// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestPythonVersions(t *testing.T) {
	for version, want := range map[string]string{
		"1.2.3": "1.2.3", "1.2.3-rc.1": "1.2.3rc1", "1.2.3-beta": "1.2.3b0",
		"1.2.3-dev.20260102030405.g0a1b2c3.dirty00ff": "1.2.3.dev20260102030405+g0a1b2c3.dirty00ff",
	} {
		if got := must(pythonVersion(version)); got != want {
			t.Errorf("%s: got %s, want %s", version, got, want)
		}
	}
	_, err := pythonVersion("1.2.3-nightly")
	refused(t, err, "no Python form")
}

func TestRootManifestRepeatsThePackages(t *testing.T) {
	shared := func(text string) string {
		var fields struct{ Name, Version, Exports, Dependencies, PeerDependencies, PeerDependenciesMeta, Engines json.RawMessage }
		check(t, json.Unmarshal([]byte(text), &fields))
		return string(must(json.Marshal(fields)))
	}
	root := shared(strings.ReplaceAll(read(checkout, "package.json"), typeScriptDir, ""))
	if own := shared(read(checkout, typeScriptDir, "package.json")); root != own {
		t.Errorf("the root has %s\nthe package has %s", root, own)
	}
}

// installClients installs each client from a release and from git, and runs its examples.
func installClients(t *testing.T, dist, url string) {
	python := os.Getenv("MARGAY_TEST_PYTHON")
	if python == "" && os.Getenv("CI") == "" {
		t.Skip("MARGAY_TEST_PYTHON is not set; ./task test-release sets it")
	}
	npm := func(setting string) string {
		return "npm_config_" + setting + "=" + strings.TrimSpace(must(command(t.Context(), "", nil, "npm", "config", "get", setting)))
	}
	env := []string{
		"DIST=" + dist, "URL=" + url, "SDK=" + must(filepath.Abs(checkout)) + "/sdk",
		npm("userconfig"), npm("cache"), "npm_config_prefer_offline=true",
		// The libraries and the build backend are those of that Python. For pip, 0 turns isolation off.
		"PIP_NO_INDEX=1", "PIP_NO_BUILD_ISOLATION=0", "PYTHONPATH=",
	}
	for _, heading := range []string{"The Python and TypeScript clients from a release", "The Python and TypeScript clients from git"} {
		u := newUser(t, env...)
		u.run(`tar -xzf "$DIST"/*.tar.gz; mkdir -p ~/.local/bin; mv margay_*/margay ~/.local/bin`)
		u.start("exec margay serve" + anyPorts)
		u.run(`cp "$SDK"/*/examples/*.* .; npm init -y; ` + python + " -m venv --system-site-packages --without-pip venv")
		u.env = append(u.env, "PATH="+u.dir+"/venv/bin:"+u.run(`printf %s "$PATH"`))
		u.follow(heading)
		contains(t, u.run(`python -c 'import margay; print(margay.__file__)'; ls venv/lib/*/site-packages/margay`), u.dir, "py.typed")
		contains(t, u.run("python -m pip show margay"), "Requires: h11, httpx, pyyaml, typing-extensions")
		contains(t, u.run("find node_modules/margay/"), "dist/node.d.ts")
		u.runUntil("python worker.py", "resizing {'image': 42}")
		u.runUntil("python watch.py", "put checkout/new on")
		u.runUntil("node worker.mjs", "resizing { image: 42 }")
		u.runUntil("node watch.mjs", "put { 'checkout/new': 'on' }")
	}
}

// runUntil runs a program until it prints a line, and then terminates it.
func (u *user) runUntil(program, line string) {
	u.t.Helper()
	u.run(`: >out; timeout 120 ` + program + ` >out &
		until grep -qxF "` + line + `" out; do kill -0 $!; sleep 0.1; done; kill $!; wait`)
}
