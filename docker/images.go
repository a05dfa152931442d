package docker

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"debug/elf"
	_ "embed"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"
	"github.com/moby/moby/client/pkg/jsonmessage"
)

// dockerfile is the recipe of every image: one static binary and two empty folders, FROM scratch.
//
//go:embed Dockerfile
var dockerfile []byte

// Layout of all images. The volume is mounted at home.
const (
	home    = "/unibus"
	dataDir = home + "/data" // the daemon's data, which wipe removes
	confDir = home + "/conf" // the configuration, which survives a wipe
	userID  = 10001          // of the daemon; the agent is root with few capabilities
)

// image is an image on the engine.
type image struct{ tag, id string }

// fullName is the tag with the registry that the engine implies. Given a name without one, testcontainers
// would pull the image from the user's mirror.
func (i image) fullName() string {
	const implied = "index.docker.io/" // testcontainers takes the shorter form for no registry
	return implied + strings.TrimPrefix(i.tag, implied)
}

// image returns the image of a binary, and builds it if necessary. The tag is a digest of the
// content.
func (b *Backend) image(ctx context.Context, binary string) (image, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if i, ok := b.images[binary]; ok {
		return i, nil
	}
	if err := checkStatic(binary); err != nil {
		return image{}, err
	}
	name := filepath.Base(binary)
	digest, err := contentDigest(binary)
	if err != nil {
		return image{}, fmt.Errorf("build image of %s: %w", name, err)
	}
	i := image{tag: "unibus-chaos/" + name + ":" + digest[:16]}
	if i.id, err = b.imageID(ctx, i.tag); err != nil {
		return image{}, fmt.Errorf("build image of %s: %w", name, err)
	}
	if i.id == "" {
		if err := b.buildImage(ctx, i.tag, binary); err != nil {
			return image{}, fmt.Errorf("build image of %s: %w", name, Explain(err))
		}
		if i.id, err = b.imageID(ctx, i.tag); err != nil || i.id == "" {
			return image{}, fmt.Errorf("build image of %s: it is not there after the build: %w", name, err)
		}
	}
	b.images[binary] = i
	return i, nil
}

// checkStatic refuses a dynamically linked binary. The image has no loader for it, so starting it would fail with the
// misleading error "no such file or directory". Any other problem with the file is left to the step that meets it.
func checkStatic(binary string) error {
	f, err := elf.Open(binary)
	if err != nil {
		return nil //nolint:nilerr // not known to be dynamically linked
	}
	defer func() { _ = f.Close() }() // read-only
	if slices.ContainsFunc(f.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP }) {
		return fmt.Errorf("%s is dynamically linked, and the containers have no C library: build it with CGO_ENABLED=0, "+
			"or pass --backend process (BACKEND=process for make)", binary)
	}
	return nil
}

// contentDigest covers all that goes into an image. Each cluster needs it, so it does not load the binary.
func contentDigest(binary string) (string, error) {
	layout, err := rootfs(filepath.Base(binary), []byte{})
	if err != nil {
		return "", err
	}
	f, err := os.Open(binary)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }() // read-only
	h := sha256.New()
	_, err = io.Copy(h, io.MultiReader(bytes.NewReader(dockerfile), bytes.NewReader(layout), f))
	return hex.EncodeToString(h.Sum(nil)), err
}

func (b *Backend) imageID(ctx context.Context, tag string) (string, error) {
	r, err := b.cli.ImageInspect(ctx, tag)
	if errdefs.IsNotFound(err) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	return r.ID, nil
}

// buildImage asks the engine directly. testcontainers would first run each of the user's credential
// helpers, and give up if one fails.
func (b *Backend) buildImage(ctx context.Context, tag, binary string) error {
	content, err := os.ReadFile(binary)
	if err != nil {
		return err
	}
	rootfs, err := rootfs(filepath.Base(binary), content)
	if err != nil {
		return err
	}
	archive, err := Archive(
		File{"Dockerfile", dockerfile, 0o644, 0},
		File{"rootfs.tar", rootfs, 0o644, 0},
	)
	if err != nil {
		return err
	}
	r, err := b.cli.ImageBuild(ctx, bytes.NewReader(archive), client.ImageBuildOptions{
		Tags: []string{tag}, Remove: true, ForceRemove: true,
		Labels: map[string]string{LabelProject: "1"}, // each label costs a step of the build, with a container
	})
	if err != nil {
		return err
	}
	defer func() { _ = r.Body.Close() }() // read-only
	// The engine reports a failed step in the stream.
	return jsonmessage.DisplayStream(r.Body, io.Discard)
}

// File is an entry of an archive. Without content it is a folder.
type File struct {
	Name    string
	Content []byte
	Mode    int64
	UID     int
}

// Archive returns files as tar does.
func Archive(files ...File) ([]byte, error) {
	var buf bytes.Buffer
	w := tar.NewWriter(&buf)
	for _, f := range files {
		h := &tar.Header{Name: f.Name, Mode: f.Mode, Size: int64(len(f.Content)), Uid: f.UID, Gid: f.UID,
			Typeflag: tar.TypeReg, Format: tar.FormatPAX}
		if f.Content == nil {
			h.Typeflag, h.Name = tar.TypeDir, f.Name+"/"
		}
		if err := w.WriteHeader(h); err != nil {
			return nil, fmt.Errorf("write archive: %w", err)
		}
		if _, err := w.Write(f.Content); err != nil {
			return nil, fmt.Errorf("write archive: %w", err)
		}
	}
	if err := w.Close(); err != nil {
		return nil, fmt.Errorf("write archive: %w", err)
	}
	return buf.Bytes(), nil
}

// rootfs returns the files of an image: the binary, and the folders of the volume, owned by the
// daemon's user.
func rootfs(name string, binary []byte) ([]byte, error) {
	rel := func(p string) string { return path.Clean(p)[1:] }
	return Archive(
		File{rel(home), nil, 0o755, userID}, File{rel(dataDir), nil, 0o700, userID}, File{rel(confDir), nil, 0o700, userID},
		File{"tmp", nil, 0o1777, 0},
		File{name, binary, 0o755, 0},
	)
}

// Prepare builds the images for clusters of this daemon in advance.
func (b *Backend) Prepare(ctx context.Context, daemon string) error {
	_, err := b.podImages(ctx, daemon)
	return err
}

// PauseImage returns the tag of the image that has [Options.Pause] as /pause.
func (b *Backend) PauseImage(ctx context.Context) (string, error) {
	i, err := b.image(ctx, b.opts.Pause)
	return i.tag, err
}
