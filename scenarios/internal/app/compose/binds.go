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

// A service must not modify the user's files during a test, so writable bind mounts are replaced by copies.
//
// A writable directory becomes a volume, and a writable file is copied into the container's own file system. The data
// travels through the gateway container, which mounts each source read-only, by way of Docker's archive API. Because
// the Docker engine reads the files, they keep their owners, and the user does not need permission to read them.
//
// The gateway is a helper container that the test adds to the user's Compose project. A stack is one running test
// copy of that project.

// maxCopyBytes is the size limit of each writable bind mount.
const maxCopyBytes = 2 << 30

// bindCopy describes one writable bind mount that must be copied before the services start.
type bindCopy struct {
	source  string // path on the host
	from    string // where the gateway mounts source, read-only
	service string // whose containers receive the copy
	to      string // destination in those containers
}

// replaceBinds removes all writable bind mounts from m, except those that expose the host (see exposesHost) and
// /dev/null. It adds the mounts that copying needs to gatewayService, and returns the copies to make. A file that
// cannot be copied into its container is mounted read-only instead.
func replaceBinds(m *types.Project, gatewayService *types.ServiceConfig) (copies []bindCopy) {
	addCopy := func(c bindCopy) {
		copies = append(copies, c)
		gatewayService.Volumes = append(gatewayService.Volumes,
			types.ServiceVolumeConfig{Type: types.VolumeTypeBind, Source: c.source, Target: c.from, ReadOnly: true})
	}
	folders := copiedFolders(m)
	for i, source := range folders {
		// All services that mount the directory share one volume, which is filled through the gateway.
		m.Volumes[copyVolumeName(i)] = types.VolumeConfig{}
		if !isMissing(source) {
			gatewayService.Volumes = append(gatewayService.Volumes, copyVolumeMount(i, "/to/"+copyVolumeName(i), false))
			addCopy(bindCopy{source: source, from: "/from/" + copyVolumeName(i), service: gatewayName,
				to: "/to/" + copyVolumeName(i)})
		}
	}
	for _, name := range m.ServiceNames() {
		s := m.Services[name]
		var kept []types.ServiceVolumeConfig
		for _, v := range s.Volumes {
			switch i := slices.Index(folders, v.Source); {
			case !isPlainBind(v): // keep the mount as it is
			case i >= 0: // a copied directory
				v = copyVolumeMount(i, v.Target, v.ReadOnly)
			case v.ReadOnly || !canHoldFile(s, v.Target):
				v.ReadOnly = true
			default:
				addCopy(bindCopy{source: v.Source, from: fmt.Sprint("/from/file-", len(copies)), service: name, to: v.Target})
				continue // the copy replaces the mount
			}
			kept = append(kept, v)
		}
		s.Volumes = kept
		m.Services[name] = s
	}
	return copies
}

// copiedFolders returns the bind mount sources that are replaced by volumes: directories that some service may write
// to, and missing paths, which Docker would otherwise create on the host.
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

// canHoldFile reports whether target is certain to be in the container's writable layer, and not under another mount.
func canHoldFile(s types.ServiceConfig, target string) bool {
	return !s.ReadOnly && len(s.Tmpfs) == 0 && !slices.ContainsFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool {
		return v.Target != target && isWithinDir(v.Target, target)
	})
}

// isPlainBind reports whether v is a bind mount of an ordinary file or directory.
func isPlainBind(v types.ServiceVolumeConfig) bool {
	return v.Type == types.VolumeTypeBind && !exposesHost(v) && v.Source != os.DevNull
}

func isMissing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// copyVolumeName returns the name of the volume that replaces the i-th copied directory.
func copyVolumeName(i int) string { return fmt.Sprint("chaos-copy-", i) }

// copyVolumeMount returns a mount of the i-th copied directory. NoCopy keeps Docker from filling the volume with the
// image's files, which the original bind mount would have hidden.
func copyVolumeMount(i int, target string, readOnly bool) types.ServiceVolumeConfig {
	return types.ServiceVolumeConfig{Type: types.VolumeTypeVolume, Source: copyVolumeName(i), Target: target,
		ReadOnly: readOnly, Volume: &types.ServiceVolumeVolume{NoCopy: true}}
}

// copyBind copies a bind mount from the gateway into a container.
func (s *stack) copyBind(ctx context.Context, c bindCopy, container string) error {
	from, err := s.api.CopyFromContainer(ctx, s.containerIDs[gatewayName][0],
		client.CopyFromContainerOptions{SourcePath: c.from})
	if err != nil {
		return err
	}
	defer func() { _ = from.Content.Close() }() // read-only
	// Docker locks a container while it archives its files, and the destination may be the gateway itself. So the archive
	// is spooled to a file instead of being streamed.
	spool, err := os.CreateTemp("", "unibus-copy-")
	if err != nil {
		return err
	}
	_ = os.Remove(spool.Name()) // the file stays usable while it is open
	defer func() { _ = spool.Close() }()
	if err := relocateTar(spool, from.Content, c.to); err != nil {
		return err
	}
	if _, err := spool.Seek(0, io.SeekStart); err != nil {
		return err
	}
	_, err = s.api.CopyToContainer(ctx, container, client.CopyToContainerOptions{DestinationPath: "/", Content: spool})
	return err
}

// relocateTar copies a tar archive, and renames its top-level entry to the path top. It fails if the content exceeds
// maxCopyBytes.
func relocateTar(to io.Writer, from io.Reader, top string) error {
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
