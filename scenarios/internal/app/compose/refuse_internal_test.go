package compose

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/compose-spec/compose-go/v2/types"
)

func TestTheEnginesFolderIsKnownBehindALink(t *testing.T) {
	dir, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	socket := filepath.Join(link, "docker.sock")
	if err := errors.Join(os.Symlink(dir, link), os.WriteFile(socket, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	t.Setenv("DOCKER_HOST", "unix://"+socket)
	for source, want := range map[string]bool{dir: true, link: true, t.TempDir(): false} {
		if got := exposesHost(types.ServiceVolumeConfig{Type: types.VolumeTypeBind, Source: source}); got != want {
			t.Errorf("a mount of %s is refused: %t", source, got)
		}
	}
}
