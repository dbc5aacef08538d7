// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
)

const releasedCommit = "b90b6fe1"

// image is a Margay image that the tests build.
type image struct {
	tag string
	// prebuilt is a variable that may name a static binary. The image then holds that binary, which
	// saves the compilation while one works on a test.
	prebuilt string
}

var (
	currentImage  = image{"dev", "MARGAY_TEST_IMAGE_BINARY"}
	releasedImage = image{releasedCommit, "MARGAY_TEST_RELEASED_BINARY"}
)

// name is the image's name in Docker, and in its archive.
func (i image) name() string { return ownPrefix + ":" + i.tag }

// archive is the file that [image.export] writes.
func (i image) archive() string { return containersDir + "/" + i.tag + ".tar" }

// export builds the image, and writes its archive for `ctr images import`. It uses the shared
// engine, so call it before a test runs again in its own namespaces, and not inside them.
func (i image) export(t *testing.T) {
	must(dockerEngine(t).docker("save", "--output", i.archive(), i.build(t)))
}

// build builds the image once in each run, and returns its name.
func (i image) build(t *testing.T) string {
	e := dockerEngine(t)
	e.building.Lock()
	defer e.building.Unlock()
	if e.built[i.name()] {
		return i.name()
	}

	tree, commit := checkout, headCommit()
	if i == releasedImage {
		tree, commit = releasedTree(), releasedCommit
	}
	if binary := os.Getenv(i.prebuilt); binary != "" {
		tree = prebuiltTree(t, tree, binary)
	} else if e.daemon != nil {
		e.importGo(t)
	}
	cmd := e.command("build", "-f", "deploy/Dockerfile", "--build-arg", "COMMIT="+commitHash(commit), "-t", i.name(), ".")
	cmd.Dir = tree
	if _, err := output(cmd); err != nil {
		t.Fatal(err)
	}
	e.built[i.name()] = true
	return i.name()
}

// headCommit stays the same if one commits during a run.
var headCommit = sync.OnceValue(func() string { return commitHash("HEAD") })

func commitHash(commit string) string {
	return strings.TrimSpace(must(output(exec.Command("git", "-C", checkout, "rev-parse", commit+"^{commit}"))))
}

// releasedTree returns the release's source, which it extracts on first use.
func releasedTree() string {
	tree := containersDir + "/" + releasedCommit
	if _, err := os.Stat(tree); err == nil {
		return tree
	}
	// Only a complete tree gets the final name.
	partial, archive := tree+".partial", tree+".source.tar"
	check(os.RemoveAll(partial))
	check(os.MkdirAll(partial, 0o755))
	must(output(exec.Command("git", "-C", checkout, "archive", "-o", archive, releasedCommit)))
	must(output(exec.Command("tar", "-xf", archive, "-C", partial)))
	check(os.Remove(archive))
	check(os.Rename(partial, tree))
	return tree
}

// goImage is the base of the Dockerfile's first stage.
func goImage() string {
	return regexp.MustCompile(`golang:\S+`).FindString(read(repository + "deploy/Dockerfile"))
}

// prebuiltTree returns a build context with the last stage of a tree's Dockerfile. Its first stage
// holds the binary, and an empty directory for each other source.
func prebuiltTree(t *testing.T, tree, binary string) string {
	dir := t.TempDir()
	_, last, _ := strings.Cut(read(tree+"/deploy/Dockerfile"), "FROM scratch\n")
	write(dir+"/deploy/Dockerfile", "FROM scratch AS build\nCOPY root /\nFROM scratch\n"+last, 0o644)
	write(dir+"/root/margay", read(binary), 0o755)
	write(dir+"/root"+publicRoots, read(publicRoots), 0o644)
	for _, match := range regexp.MustCompile(`(?m)^COPY .* (\S+) \S+$`).FindAllStringSubmatch(last, -1) {
		if source := filepath.Join(dir, "root", match[1]); match[1] != "/margay" && match[1] != publicRoots {
			check(os.MkdirAll(source, 0o755))
		}
	}
	return dir
}

func TestImagesReportTheirCommits(t *testing.T) {
	e := dockerEngine(t)
	for commit, i := range map[string]image{headCommit(): currentImage, releasedCommit: releasedImage} {
		got := must(e.docker("run", "--rm", "--network=none", i.build(t), "version", "-o", "json"))
		if os.Getenv(i.prebuilt) == "" && !strings.Contains(got, commitHash(commit)) {
			t.Errorf("the image of %s reports %s", commit, got)
		}
	}
}
