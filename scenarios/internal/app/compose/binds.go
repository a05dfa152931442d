package compose

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/client"
)

// maxCopyBytes bounds each writable bind mount.
const maxCopyBytes = 2 << 30

// bindCopy is a writable bind mount. The gateway has it read-only, and the engine copies it from there. So
// the owners of files stay, and the user need not be able to read them.
type bindCopy struct {
	source  string // on the host
	from    string // in the gateway
	service string
	to      string // in that service
}

// replaceBinds turns writable folders into volumes, and writable files into files of the container.
func replaceBinds(m *types.Project, way *types.ServiceConfig) (copies []bindCopy) {
	offer := func(c bindCopy) {
		copies = append(copies, c)
		way.Volumes = append(way.Volumes,
			types.ServiceVolumeConfig{Type: types.VolumeTypeBind, Source: c.source, Target: c.from, ReadOnly: true})
	}
	folders := copiedFolders(m)
	for i, source := range folders {
		m.Volumes[copyName(i)] = types.VolumeConfig{}
		if !isMissing(source) {
			way.Volumes = append(way.Volumes, copyAt(i, "/to/"+copyName(i), false))
			offer(bindCopy{source, "/from/" + copyName(i), gateway, "/to/" + copyName(i)})
		}
	}
	for _, name := range m.ServiceNames() {
		s := m.Services[name]
		var kept []types.ServiceVolumeConfig
		for _, v := range s.Volumes {
			switch i := slices.Index(folders, v.Source); {
			case !isPlainBind(v):
			case i >= 0:
				v = copyAt(i, v.Target, v.ReadOnly)
			case v.ReadOnly || !canHoldFile(s, v.Target):
				v.ReadOnly = true
			default:
				offer(bindCopy{v.Source, fmt.Sprint("/from/file-", len(copies)), name, v.Target})
				continue
			}
			kept = append(kept, v)
		}
		s.Volumes = kept
		m.Services[name] = s
	}
	return copies
}

// copiedFolders lists those that some service may write to, and those that the engine would create.
func copiedFolders(m *types.Project) (folders []string) {
	for _, name := range m.ServiceNames() {
		for _, v := range m.Services[name].Volumes {
			if !isPlainBind(v) || slices.Contains(folders, v.Source) {
				continue
			}
			writableFolder := !v.ReadOnly && !isFile(v.Source)
			if writableFolder || isMissing(v.Source) {
				folders = append(folders, v.Source)
			}
		}
	}
	return folders
}

// canHoldFile reports whether a path is in the container's own, writable layer.
func canHoldFile(s types.ServiceConfig, target string) bool {
	return !s.ReadOnly && len(s.Tmpfs) == 0 && !slices.ContainsFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool {
		return v.Target != target && within(v.Target, target)
	})
}

func isPlainBind(v types.ServiceVolumeConfig) bool {
	return v.Type == types.VolumeTypeBind && !leadsToHost(v) && v.Source != os.DevNull
}

func isMissing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

func copyName(i int) string { return fmt.Sprint("chaos-copy-", i) }

func copyAt(i int, target string, readOnly bool) types.ServiceVolumeConfig {
	return types.ServiceVolumeConfig{Type: types.VolumeTypeVolume, Source: copyName(i), Target: target, ReadOnly: readOnly,
		Volume: &types.ServiceVolumeVolume{NoCopy: true}}
}

func (s *stack) copy(ctx context.Context, c bindCopy, container string) error {
	from, err := s.api.CopyFromContainer(ctx, s.services[gateway][0], client.CopyFromContainerOptions{SourcePath: c.from})
	if err != nil {
		return err
	}
	defer func() { _ = from.Content.Close() }() // read-only
	// The engine locks a container while it archives, so the copy cannot be a stream.
	spool, err := os.CreateTemp("", "unibus-copy-")
	if err != nil {
		return err
	}
	_ = os.Remove(spool.Name()) // it lasts while it is open
	defer func() { _ = spool.Close() }()
	if err := retar(spool, from.Content, c.to); err != nil {
		return err
	}
	if _, err := spool.Seek(0, io.SeekStart); err != nil {
		return err
	}
	_, err = s.api.CopyToContainer(ctx, container, client.CopyToContainerOptions{DestinationPath: "/", Content: spool})
	return err
}

// retar copies an archive, and moves its top entry to a path.
func retar(to io.Writer, from io.Reader, top string) error {
	moved := func(name string) string {
		_, below, _ := strings.Cut(name, "/")
		return path.Join(".", top, below)
	}
	r, w := tar.NewReader(from), tar.NewWriter(to)
	for size := int64(0); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return w.Close()
		} else if err != nil {
			return err
		}
		size += h.Size
		if size > maxCopyBytes {
			return fmt.Errorf("it is larger than %d GiB: mount it read-only, or use a volume", maxCopyBytes>>30)
		}
		h.Name, h.Format = moved(h.Name), tar.FormatPAX
		if h.Typeflag == tar.TypeLink {
			h.Linkname = moved(h.Linkname)
		}
		if err := w.WriteHeader(h); err != nil {
			return err
		}
		if _, err := io.Copy(w, r); err != nil {
			return err
		}
	}
}
