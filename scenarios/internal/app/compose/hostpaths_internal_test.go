package compose

import (
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/compose-spec/compose-go/v2/types"
)

func TestMountsGetThePathsOfTheHost(t *testing.T) {
	var s types.ServiceConfig
	s.Volumes = []types.ServiceVolumeConfig{{Type: types.VolumeTypeBind, Source: "/shop/conf"},
		{Type: types.VolumeTypeBind, Source: os.DevNull}, {Type: types.VolumeTypeVolume, Source: "data"}}
	m := &types.Project{Services: types.Services{"shop": s}, Secrets: types.Secrets{"key": {File: "/shop/key"}},
		Configs: types.Configs{"file": {File: "/shop/file"}, "inline": {Content: "text"}}}
	err := useHostPaths(m, func(path string) (string, error) { return "/host" + path, nil })
	got := []string{s.Volumes[0].Source, s.Volumes[1].Source, s.Volumes[2].Source, m.Secrets["key"].File,
		m.Configs["file"].File, m.Configs["inline"].File}
	want := []string{"/host/shop/conf", os.DevNull, "data", "/host/shop/key", "/host/shop/file", ""}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	err = useHostPaths(m, func(string) (string, error) { return "", os.ErrNotExist })
	if !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a path that the host lacks gives %v", err)
	}
}
