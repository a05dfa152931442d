package host

import (
	"cmp"
	"os"
	"strings"
	"testing"
)

func TestOneCommandProvidesFUSE(t *testing.T) {
	const helper, allow = "/bin/fusermount3", "echo user_allow_other >>/etc/fuse.conf'"
	for _, c := range []struct {
		setUp
		mounts  bool
		command string
	}{
		{setUp{isRoot: true}, true, ""},
		{setUp{helper: helper, setuid: true, allowOther: true}, true, ""},
		{setUp{helper: helper, setuid: true}, true, allow},
		{setUp{helper: helper}, false, "chmod u+s /bin/fusermount3 && " + allow},
		{setUp{device: os.ErrPermission}, false, "chmod a+rw /dev/fuse && apt-get install fuse3 && " + allow},
		{setUp{isRoot: true, device: os.ErrNotExist}, false, "modprobe fuse'"},
	} {
		why := cmp.Or(c.unavailable(), c.unshared())
		if _, command, _ := strings.Cut(why, "sudo sh -c '"); command != c.command || (c.unavailable() == "") != c.mounts {
			t.Errorf("%+v: %q", c.setUp, why)
		}
	}
}
