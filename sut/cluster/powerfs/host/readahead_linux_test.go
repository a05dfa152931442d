package host_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/powerfs/host"
)

// A read that the disk holds back keeps its page locked, and a write to that page cannot be interrupted. So the read
// must end when its process is killed, or the power failure would wait for the writer for ever.
func TestAHeldReadDoesNotKeepAKilledWriterAlive(t *testing.T) {
	const patience = time.Minute
	d := mount(t)
	disk, file := host.Faulty{Disk: d}, filepath.Join(d.Dir(), "block")
	slowRead := cluster.DiskFault{ID: "f", Kind: cluster.DiskSlowRead, DelayMS: 3000}
	if err := errors.Join(os.WriteFile(file, make([]byte, 1<<16), 0o600),
		disk.SetDiskFault(t.Context(), slowRead)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	// The writer opens the file first, because an open would already wait for the locked page.
	output, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = output.Close() }()
	reader, writer := exec.Command("cat", file), exec.Command("echo", "text")
	writer.Stdout = output
	if err := reader.Start(); err != nil {
		t.Fatal(err)
	}
	await.Until(ctx, time.Millisecond, func() bool {
		faults, _ := disk.DiskFaults(ctx)
		return len(faults) == 1 && faults[0].Hit > 0
	})
	if err := writer.Start(); err != nil {
		t.Fatal(err)
	}
	await.Sleep(ctx, 200*time.Millisecond) // if the writer has not reached the page by then, the test proves less

	_, err = d.Cut(ctx, cluster.PowerLoss{}, func(ctx context.Context) error {
		exited := make(chan struct{})
		go func() {
			defer close(exited)
			_, _ = reader.Process.Kill(), writer.Process.Kill()
			_, _ = reader.Wait(), writer.Wait()
		}()
		select {
		case <-exited:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}
