package access_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/internal/synctrace"
	"github.com/unibus/unibus/sut/membershipd/access"
)

func TestStoredUsersAreDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		root := t.TempDir()
		s := access.NewStore(filepath.Join(root, "access"))
		synctrace.Record(t, root, func() error { return s.Save(access.NewIndex(), access.Lineage{}) }).WantDurable()
		synctrace.Record(t, root, func() error { return s.Append([]access.Record{{Key: "ann"}}) }).WantDurable()
		synctrace.Record(t, root, func() error { return s.Confirm(time.Now()) }).WantDurable()
	})
}
