package program

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestABuildBlocksOnlyBuildsOfTheSameProgram(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := builder{Options: Options{Cache: t.TempDir()}}
		build := func(name string, meanwhile func()) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := b.rebuild(ctx, name, name+"-", name+"-last", func(out string) error {
				meanwhile()
				return errors.Join(os.MkdirAll(filepath.Dir(out), 0o755), writeProgram(out, strings.NewReader(name)))
			})
			return err
		}
		var other, same error
		first := build("shop", func() {
			other, same = build("till", func() {}), build("shop", func() {})
		})
		if err := errors.Join(first, other, build("shop", func() {})); err != nil {
			t.Error(err)
		}
		if !errors.Is(same, context.DeadlineExceeded) {
			t.Errorf("a second build of the same program did not wait: %v", same)
		}
	})
}
