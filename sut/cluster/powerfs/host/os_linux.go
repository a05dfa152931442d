package host

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
)

const (
	device   = "/dev/fuse"
	fuseConf = "/etc/fuse.conf"
	root     = 0
)

// Unavailable returns why this machine cannot mount these file systems, or "".
func Unavailable() string {
	f, err := os.OpenFile(device, os.O_RDWR, 0)
	if err != nil {
		return fmt.Sprintf("FUSE cannot be used here: %v; to open it: sudo modprobe fuse && sudo chmod a+rw %s", err, device)
	}
	_ = f.Close() // read-only
	if os.Geteuid() != root && fusermount() == "" {
		return "FUSE cannot be used here: fusermount3 is missing; to install it: sudo apt-get install fuse3"
	}
	return ""
}

// Unshared returns why other users, such as that of a container, cannot use the mounts, or "".
func Unshared() string {
	if os.Geteuid() == root {
		return ""
	}
	b, err := os.ReadFile(fuseConf)
	if err == nil {
		for line := range strings.Lines(string(b)) {
			if strings.TrimSpace(line) == "user_allow_other" {
				return ""
			}
		}
	}
	return "containers may not use this user's FUSE mounts; to allow it: echo user_allow_other | sudo tee -a " + fuseConf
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
func deserted(dir string) bool {
	var s syscall.Statfs_t
	return errors.Is(syscall.Statfs(dir, &s), syscall.ENOTCONN)
}

// attributes put the server into a process group of its own, out of reach of the terminal's Ctrl-C.
// It exits at the end of its input.
func attributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
