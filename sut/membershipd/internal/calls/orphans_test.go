package calls_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// The files of a deleted consumer return to one node, whose log of the meta group has compacted the deletion.
func TestAnOrphanIsDroppedAtTheStart(t *testing.T) {
	const name = "orphan"
	c := newCluster(t, true)
	consumers := func(want int) {
		c.everywhere(name, "has consumers", func(m seam.Machine) bool { return m.Store().State().Consumers == want })
	}
	c.create(name, "")
	c.check(c.consumer(name, "kept", ""))
	c.check(c.consumer(name, "gone", ""))
	consumers(2)
	c.stop()
	files, saved := filepath.Join(c.dirs[0], "jetstream", "BUS", "streams", name, "obs", "gone"), t.TempDir()
	c.check(os.CopyFS(saved, os.DirFS(files)))
	c.start(true)
	c.healthy()
	c.until("the consumer is deleted", func() bool { return c.api("CONSUMER.DELETE."+name+".gone", "") == nil })
	consumers(1)
	c.stop()
	c.check(os.CopyFS(files, os.DirFS(saved)))
	c.start(true)
	consumers(1)
	if _, late := c.warnings.Load("Detected orphaned durable consumer '%s > %s > %s', will cleanup"); late {
		t.Error("the orphan has stayed until the server's own check")
	}
	c.until("the other consumer answers", func() bool { return c.api("CONSUMER.INFO."+name+".kept", "") == nil })
}
