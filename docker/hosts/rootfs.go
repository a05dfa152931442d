package hosts

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/unibus/unibus/docker"
)

// The host's operating system. The mirror is used only if the cache is empty.
const (
	suite   = "bookworm"
	variant = "minbase"
	mirror  = "http://deb.debian.org/debian"
	// keepOutput is how much of a failed program's output an error contains.
	keepOutput = 600
)

// packages are those that the runbook needs, and sudo for administrators without root.
var packages = []string{"systemd", "systemd-sysv", "dbus", "openssh-server", "sudo", "procps"}

// finish runs in the new system. Each host gets its own keys.
const finish = "rm -f /etc/ssh/ssh_host_* && rm -rf /var/cache/apt/archives/*.deb /var/lib/apt/lists/* && " +
	"useradd --create-home --shell /bin/bash ops && " +
	"printf 'ops ALL=(ALL) NOPASSWD: ALL\\n' >/etc/sudoers.d/ops && chmod 0440 /etc/sudoers.d/ops && " +
	"systemctl mask systemd-timesyncd.service apt-daily.timer apt-daily-upgrade.timer " +
	"console-getty.service getty.target && " +
	": >/etc/machine-id"

// recipe is a digest of all settings from which the system is built.
func recipe() string {
	h := sha256.New()
	for _, s := range append([]string{suite, variant, mirror, finish}, packages...) {
		_, _ = fmt.Fprintln(h, s) // a hash never fails
	}
	return hex.EncodeToString(h.Sum(nil))[:16]
}

// ensureImage returns the image of a host. It builds it from the cached system, or from Debian's
// packages.
func (b *Backend) ensureImage(ctx context.Context) (string, error) {
	tag := "unibus-chaos/host:" + recipe()
	_, err := b.docker.API().ImageInspect(ctx, tag)
	if err == nil {
		return tag, nil
	}
	if !errdefs.IsNotFound(err) {
		return "", fmt.Errorf("look for the image of a host: %w", err)
	}
	path, err := system(ctx)
	if err != nil {
		return "", err
	}
	return tag, b.importImage(ctx, path, tag)
}

func (b *Backend) importImage(ctx context.Context, path, tag string) error {
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("import the image of a host: %w", err)
	}
	defer func() { _ = f.Close() }() // read-only
	r, err := b.docker.API().ImageImport(ctx, client.ImageImportSource{Source: f, SourceName: "-"}, tag,
		client.ImageImportOptions{
			Changes: []string{"LABEL " + docker.LabelProject + "=1", `CMD ["/sbin/init"]`},
		})
	if err != nil {
		return fmt.Errorf("import the image of a host: %w", docker.Explain(err))
	}
	_, err = io.Copy(io.Discard, r) // the engine has finished when its response ends
	if err := errors.Join(err, r.Close()); err != nil {
		return fmt.Errorf("import the image of a host: %w", docker.Explain(err))
	}
	return nil
}

// Cached reports whether a host's system is cached. Building it takes minutes and Debian's mirror.
func Cached() bool {
	path, err := cachePath()
	if err != nil {
		return false
	}
	_, err = os.Stat(path)
	return err == nil
}

func cachePath() (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("find cache directory: %w", err)
	}
	return filepath.Join(cache, "unibus", "hosts", fmt.Sprintf("debian-%s-%s.tar", suite, recipe())), nil
}

// system returns the archive of a host's files, in the user's cache.
func system(ctx context.Context) (string, error) {
	path, err := cachePath()
	if err != nil {
		return "", err
	}
	if Cached() {
		return path, nil
	}
	dir := filepath.Dir(path)
	if why := Unavailable(); why != "" {
		return "", errors.New(why)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", fmt.Errorf("create cache directory: %w", err)
	}
	return path, bootstrap(ctx, dir, path)
}

// Unavailable returns why this user cannot build or administer a host, or "".
func Unavailable() string {
	if Cached() {
		return lackingProgram()
	}
	if commands("", "") != nil {
		if problem := lackingProgram(); problem != "" {
			return problem
		}
		return userNamespaceProblem()
	}
	if runtime.GOOS != "linux" {
		return "the system of a host can be built on Linux only"
	}
	return "the system of a host is built from Debian's packages; for that: sudo apt-get install mmdebstrap uidmap"
}

// commands build the system into an archive. There are none if the tools are missing.
func commands(root, archive string) [][]string {
	has := func(tool string) bool { _, err := exec.LookPath(tool); return err == nil }
	isRoot, include := os.Geteuid() == 0, "--include="+strings.Join(packages, ",")
	switch {
	case has("mmdebstrap") && (isRoot || has("newuidmap")): // an ordinary user gets a user namespace
		hook := "--customize-hook=chroot \"$1\" /bin/sh -e <<'END'\n" + finish + "\nEND"
		return [][]string{{"mmdebstrap", "--variant=" + variant, include, hook, suite, archive, mirror}}
	case has("debootstrap") && isRoot:
		return [][]string{
			{"debootstrap", "--variant=" + variant, include, suite, root, mirror},
			{"chroot", root, "/bin/sh", "-ec", finish},
			{"tar", "-C", root, "--numeric-owner", "-cf", archive, "."},
		}
	}
	return nil
}

// bootstrap writes the complete archive or none.
func bootstrap(ctx context.Context, dir, path string) (err error) {
	work, err := os.MkdirTemp(dir, ".build-")
	if err != nil {
		return fmt.Errorf("create build directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	root, part := filepath.Join(work, "root"), filepath.Join(work, "part.tar")
	for _, args := range commands(root, part) {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Env = append(cmd.Environ(), "TMPDIR=/tmp") // the users of a namespace cannot enter that of a run
		// After a kill, files of those users would stay.
		cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, time.Minute
		out, err := cmd.CombinedOutput()
		if err != nil {
			return fmt.Errorf("build a host's system: %s: %w: %s", args[0], err, tail(string(out)))
		}
	}
	if err := os.Rename(part, path); err != nil {
		return fmt.Errorf("build a host's system: %w", err)
	}
	return nil
}

func tail(s string) string {
	s = strings.TrimSpace(s)
	if len(s) > keepOutput {
		s = "... " + s[len(s)-keepOutput:]
	}
	return s
}
