package backup

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
)

// On a disk of 10 GiB, the stop level is 384 MiB and the prune level 1,408 MiB. Every file takes 1 GiB here.
func TestSpaceGuard(t *testing.T) {
	old := []string{"monday.tar", "unibus-20260101T020000Z.tar", "unibus-20260102T020000Z.tar",
		"unibus-20260103T020000Z.tar", "unibus-20260104T020000Z.incomplete.tar"}
	for name, c := range map[string]struct {
		gibibytes int // of the new backup
		deleted   []string
		err       error
	}{
		"fits":         {3, nil, nil},
		"prunes early": {4, old[1:2], nil},
		"just fits":    {7, []string{old[1], old[2], old[4]}, nil},
		"too large":    {9, []string{old[1], old[2], old[4]}, errNoSpace},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				for _, name := range old {
					if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
						t.Fatal(err)
					}
				}
				var deleted []string
				g := spaceGuard{path: filepath.Join(dir, "unibus-20260105T020000Z.tar"),
					deleted: func(name string) { deleted = append(deleted, name) },
					measure: func(dir string) space.Volume {
						files, _ := fs.Glob(os.DirFS(dir), "*") // the pattern is valid
						return space.Volume{Size: 10 << 30, Free: int64(10-len(files)) << 30}
					}}
				err := g.run(t.Context(), func(ctx context.Context) error {
					for range c.gibibytes {
						f, err := createTemp(g.path)
						if err != nil {
							return err
						}
						if err := f.Close(); err != nil || !await.Sleep(ctx, time.Second) {
							return errors.Join(err, ctx.Err())
						}
					}
					return nil
				})
				if !errors.Is(err, c.err) || !slices.Equal(deleted, c.deleted) {
					t.Errorf("got %v and deleted %q, want %v and %q", err, deleted, c.err, c.deleted)
				}
			})
		})
	}
}
