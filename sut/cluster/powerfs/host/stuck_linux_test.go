package host_test

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/unibus/unibus/sut/cluster/powerfs/host"
)

// Without their precautions, Sweep and RemoveAll hang here until the test times out.
func TestAMountThatDoesNotAnswerBlocksNoCleanup(t *testing.T) {
	if why := host.Unavailable(); why != "" {
		t.Skip(why)
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	parent := t.TempDir()
	dir, err := host.MakeDir(parent)
	must(err)
	server := exec.Command(binary, "--serve", "--dir", dir)
	_, err = server.StdinPipe() // the server ends with its input
	must(err)
	out, err := server.StdoutPipe()
	must(err)
	must(server.Start())
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
		_ = host.Detach(dir)
	})
	_, err = io.ReadFull(out, make([]byte, 2)) // it is mounted
	must(err)
	must(server.Process.Signal(syscall.SIGSTOP))

	_, err = host.Sweep(parent)
	must(err)
	must(host.RemoveAll(parent))
	if _, err := os.Lstat(parent); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the folder is still there: %v", err)
	}
}
