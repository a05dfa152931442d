package groupcommit

import (
	"testing"

	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/internal/synctrace"
)

func TestTheGroupingFileIsDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		f := &groupingFile{dir: t.TempDir()}
		defer f.remove()
		synctrace.Record(t, f.dir, func() error { return f.set(mark.Position{Block: 2}) }).WantDurable()
		synctrace.Record(t, f.dir, func() error { return f.set(mark.Position{Block: 1}) }).WantDurable() // it moves back
	})
}
