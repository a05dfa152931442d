package host

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

const (
	device   = "/dev/fuse"
	fuseConf = "/etc/fuse.conf"
	root     = 0
)

// Unavailable returns why this machine cannot mount these file systems, or "".
func Unavailable() string { return look().unavailable() }

// Unshared returns why other users, such as that of a container, cannot use the mounts, or "".
func Unshared() string { return look().unshared() }

// setUp is what this user has for FUSE.
type setUp struct {
	isRoot     bool
	device     error
	helper     string // path of fusermount; "" for none
	setuid     bool   // of the helper
	allowOther bool
}

func look() setUp {
	s := setUp{isRoot: os.Geteuid() == root, helper: fusermount()}
	f, err := os.OpenFile(device, os.O_RDWR, 0)
	s.device = err
	if err == nil {
		_ = f.Close() // nothing was written
	}
	if info, err := os.Stat(s.helper); err == nil {
		s.setuid = info.Mode()&os.ModeSetuid != 0
	}
	conf, _ := os.ReadFile(fuseConf) // a missing one allows nothing
	for line := range strings.Lines(string(conf)) {
		s.allowOther = s.allowOther || strings.TrimSpace(line) == "user_allow_other"
	}
	return s
}

func (s setUp) unavailable() string {
	switch {
	case s.device != nil:
		return fmt.Sprintf("FUSE cannot be used here: %v%s", s.device, s.remedy())
	case !s.isRoot && !s.setuid:
		return "FUSE cannot be used here: mounting needs root, or a setuid fusermount3" + s.remedy()
	}
	return ""
}

func (s setUp) unshared() string {
	if s.isRoot || s.allowOther {
		return ""
	}
	return "containers may not use this user's FUSE mounts" + s.remedy()
}

// remedy names one command for all that is missing.
func (s setUp) remedy() string {
	var steps []string
	add := func(needed bool, step string) {
		if needed {
			steps = append(steps, step)
		}
	}
	add(errors.Is(s.device, os.ErrNotExist), "modprobe fuse")
	add(s.device != nil && !s.isRoot, "chmod a+rw "+device)
	add(!s.isRoot && s.helper == "", "apt-get install fuse3")
	add(!s.isRoot && s.helper != "" && !s.setuid, "chmod u+s "+s.helper)
	add(!s.isRoot && !s.allowOther, "echo user_allow_other >>"+fuseConf)
	if len(steps) == 0 {
		return ""
	}
	return "; to allow it: sudo sh -c '" + strings.Join(steps, " && ") + "'"
}

// fusermount returns the path of the helper that mounts for ordinary users, or "".
func fusermount() string {
	for _, name := range []string{"fusermount3", "fusermount"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	return ""
}

// Detach unmounts lazily: open files stay usable. It ignores a missing mount.
func Detach(dir string) error {
	if !mounted(dir) {
		return nil
	}
	if os.Geteuid() == root {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil && !errors.Is(err, syscall.EINVAL) {
			return fmt.Errorf("unmount %s: %w", dir, err)
		}
		return nil
	}
	if out, err := exec.Command(fusermount(), "-u", "-z", dir).CombinedOutput(); err != nil {
		return fmt.Errorf("unmount %s: %w: %s", dir, err, bytes.TrimSpace(out))
	}
	return nil
}

func mounted(dir string) bool {
	for _, m := range mounts() {
		if m == dir {
			return true
		}
	}
	return false
}

// mounts lists the mount points of these file systems, with and without a server.
func mounts() []string {
	b, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return nil
	}
	var out []string
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == FSName {
			out = append(out, strings.NewReplacer(`\040`, " ", `\011`, "\t", `\134`, `\`).Replace(f[1]))
		}
	}
	return out
}

// deserted reports whether a mount has no server.
//
// The kernel says so at once. A mount that does not answer still has a server, which may be slow or stuck. It may
// belong to another run, so it is left alone, but the caller must not wait for it.
func deserted(dir string) bool {
	const timeout = time.Second
	answer := make(chan error, 1)
	go func() { answer <- syscall.Statfs(dir, &syscall.Statfs_t{}) }()
	select {
	case err := <-answer:
		return errors.Is(err, syscall.ENOTCONN)
	case <-time.After(timeout):
		return false
	}
}

// abort unmounts a mount even if its server does not answer. For root, it also fails the requests that are waiting.
func abort(dir string) error {
	if os.Geteuid() == root {
		_ = syscall.Unmount(dir, syscall.MNT_FORCE) // it aborts the requests even if it then fails with EBUSY
	}
	return Detach(dir)
}

// attributes put the server into a process group of its own, out of reach of the terminal's Ctrl-C.
// It exits at the end of its input.
func attributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
