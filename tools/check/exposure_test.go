// SPDX-License-Identifier: Apache-2.0

package main

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

// eachFile calls check with the path and text of the pages and deployment files below some roots.
func eachFile(t *testing.T, check func(path, text string), roots ...string) {
	t.Helper()
	repository := os.DirFS("../..")
	for _, root := range roots {
		err := fs.WalkDir(repository, root, func(path string, _ fs.DirEntry, err error) error {
			isText := strings.HasSuffix(path, ".md") || strings.HasSuffix(path, ".yaml")
			if err != nil || !isText {
				return err
			}
			text, err := fs.ReadFile(repository, path)
			check(path, string(text))
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// Other users of a machine can read the arguments of a process, and a file that a redirection creates.
func TestExamplesKeepSecretsPrivate(t *testing.T) {
	leak := regexp.MustCompile(strings.Join([]string{
		`--join mgi_`,
		`(--postgres|--token|--user|psql) "?[^ ]*\$`,
		`-H "Authorization: Bearer \$`,
		`-X sasl\.password=`,
		`--from-literal=(url|key)=`,
		`(?m)^[^(\n]*key create [^>\n]*> *[^/ ]`, // a subshell sets the umask
	}, "|"))
	eachFile(t, func(path, text string) {
		for _, found := range leak.FindAllString(text, -1) {
			t.Errorf("%s: %s", path, found)
		}
	}, "README.md", "docs/guide", "docs/reference", "examples/http")
}

func TestDeploymentsWithoutLoginsSaySoInTheirName(t *testing.T) {
	noLogin := regexp.MustCompile(`--kafka-dev|KAFKA_DEV|kafka\.dev`)
	eachFile(t, func(path, text string) {
		if found := noLogin.FindString(text); found != "" && !strings.Contains(path, "no-login") {
			t.Errorf("%s has %s", path, found)
		}
	}, "README.md", "docs/guide/start.md", "docs/guide/deploy.md", "docs/reference/deploy.md", "deploy")
}
