package diverged_test

import (
	"testing"

	"github.com/unibus/unibus/sut/internal/synctrace"
	"github.com/unibus/unibus/sut/membershipd/internal/diverged"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

func TestQuarantinedMessagesAreDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		dir := &diverged.Dir{DataDir: t.TempDir()}
		synctrace.Record(t, dir.DataDir, func() error {
			_, err := dir.Write(seam.Asset{Account: "BUS", Stream: "S"}, func(each func(*seam.Message) error) error {
				return each(&seam.Message{Subject: "a", Seq: 1})
			})
			return err
		}).WantDurable()
	})
}
