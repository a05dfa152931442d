package compose

import (
	"archive/tar"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/unibus/unibus/docker"
)

// This file lets 'chaos init' ask Docker what a service's image runs, and which files the image contains.

// Image holds the settings with which an image starts a container.
type Image struct {
	ID                  string
	Entrypoint, Command []string
	WorkingDir          string
	Env                 map[string]string
	Volumes             []string // the paths at which every container gets an anonymous volume
}

// ImageReader builds and reads images. The zero value is ready to use, and connects to Docker when it is first needed.
// The caller must call [ImageReader.Close].
type ImageReader struct {
	engine     *docker.Backend
	connectErr error
	builtTags  []string
	containers map[string]string // by image ID; they give access to the image's files, and are never started
}

func (r *ImageReader) connect(ctx context.Context) error {
	if r.engine == nil && r.connectErr == nil {
		r.engine, r.connectErr = docker.New(ctx, docker.Options{})
		r.containers = map[string]string{}
	}
	return r.connectErr
}

// Inspect returns the settings of an image. It does not pull the image, and returns [fs.ErrNotExist] if the engine
// lacks it.
func (r *ImageReader) Inspect(ctx context.Context, name string) (Image, error) {
	if err := r.connect(ctx); err != nil {
		return Image{}, err
	}
	found, err := r.engine.API().ImageInspect(ctx, name)
	if errdefs.IsNotFound(err) {
		return Image{}, fs.ErrNotExist
	}
	if err != nil {
		return Image{}, fmt.Errorf("inspect the image %s: %w", name, err)
	}
	c := found.Config
	if c == nil {
		return Image{ID: found.ID}, nil
	}
	return Image{ID: found.ID, Entrypoint: c.Entrypoint, Command: c.Cmd, WorkingDir: c.WorkingDir,
		Env: types.NewMapping(c.Env), Volumes: slices.Sorted(maps.Keys(c.Volumes))}, nil
}

// Build builds an image with the user's Compose command, under a temporary tag. project supplies the build's secrets.
// If build.DockerfileInline is set, it replaces the content of build.Dockerfile.
func (r *ImageReader) Build(ctx context.Context, project *types.Project, build types.BuildConfig) (Image, error) {
	if err := r.connect(ctx); err != nil {
		return Image{}, err
	}
	if build.DockerfileInline != "" { // docker-compose 1.29 does not have that key
		dir, err := os.MkdirTemp("", "chaos-init-")
		if err != nil {
			return Image{}, err
		}
		defer func() { _ = os.RemoveAll(dir) }() // best effort
		if err := moveInlineDockerfile(&build, dir); err != nil {
			return Image{}, err
		}
	}
	// Leave the user's tags, caches and base images as they are. One platform is enough to read the configuration.
	build.Tags, build.CacheTo = nil, nil
	build.Pull = false
	build.Platforms = build.Platforms[:min(1, len(build.Platforms))]
	// The unique label gives the image an ID of its own, so that removing it cannot affect a parallel build.
	id := strings.ToLower(rand.Text())
	build.Labels = types.Labels{docker.LabelProject: "1", docker.LabelProject + ".init": id}
	service := types.ServiceConfig{Name: "server"}
	service.Image = "unibus-chaos/init:" + id
	service.Build = &build
	model := &types.Project{Services: types.Services{service.Name: service}, Secrets: project.Secrets,
		Environment: project.Environment}
	p := &Project{model: model.WithoutUnnecessaryResources()}
	if err := p.findVariables(); err != nil {
		return Image{}, err
	}
	file, err := render(p.model)
	if err != nil {
		return Image{}, err
	}
	if p.composeCmd, err = findCompose(ctx); err != nil {
		return Image{}, err
	}
	r.builtTags = append(r.builtTags, service.Image)
	if err := p.compose(ctx, "chaos-init", file, "build", "--force-rm"); err != nil {
		return Image{}, err
	}
	return r.Inspect(ctx, service.Image)
}

// moveInlineDockerfile writes build.DockerfileInline to a file in dir, and makes build use that file.
func moveInlineDockerfile(build *types.BuildConfig, dir string) error {
	file := filepath.Join(dir, "Dockerfile")
	if err := os.WriteFile(file, []byte(build.DockerfileInline), 0o600); err != nil {
		return err
	}
	// BuildKit prefers an ignore file that is named after the Dockerfile to the context's .dockerignore.
	const suffix = ".dockerignore"
	if ignore := resolvePath(build.Context, build.Dockerfile) + suffix; build.Dockerfile != "" && isFile(ignore) {
		text, err := os.ReadFile(ignore)
		if err != nil {
			return err
		}
		if err := os.WriteFile(file+suffix, text, 0o600); err != nil {
			return err
		}
	}
	build.Dockerfile = file
	build.DockerfileInline = ""
	return nil
}

// ReadFile returns the content of a file in an image, following symbolic links. It returns [fs.ErrNotExist] if there
// is no regular file at the absolute path name, and fails if the file has more than limit bytes.
func (r *ImageReader) ReadFile(ctx context.Context, imageID, name string, limit int64) ([]byte, error) {
	id, err := r.containerOf(ctx, imageID)
	if err != nil {
		return nil, err
	}
	stat, err := r.engine.API().ContainerStatPath(ctx, id, client.ContainerStatPathOptions{Path: name})
	if err == nil && stat.Stat.LinkTarget != "" { // the engine has resolved the whole chain of links
		name = stat.Stat.LinkTarget
		stat, err = r.engine.API().ContainerStatPath(ctx, id, client.ContainerStatPathOptions{Path: name})
	}
	switch {
	case errdefs.IsNotFound(err), err == nil && !stat.Stat.Mode.IsRegular():
		return nil, fs.ErrNotExist
	case err != nil:
		return nil, fmt.Errorf("read %s: %w", name, err)
	case stat.Stat.Size > limit:
		return nil, fmt.Errorf("%s is larger than the limit of %d MiB", name, limit>>20)
	}
	copied, err := r.engine.API().CopyFromContainer(ctx, id, client.CopyFromContainerOptions{SourcePath: name})
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	defer func() { _ = copied.Content.Close() }() // read-only
	archive := tar.NewReader(copied.Content)
	if _, err := archive.Next(); err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return io.ReadAll(archive)
}

func (r *ImageReader) containerOf(ctx context.Context, imageID string) (string, error) {
	if err := r.connect(ctx); err != nil {
		return "", err
	}
	if id, ok := r.containers[imageID]; ok {
		return id, nil
	}
	// The engine requires a command, which the image may lack. The request is not cancelled, because Close could not
	// remove a container whose ID never arrived.
	created, err := r.engine.API().ContainerCreate(context.WithoutCancel(ctx), client.ContainerCreateOptions{
		Config: &container.Config{Image: imageID, Entrypoint: []string{"/never-started"}, NetworkDisabled: true},
	})
	if err != nil {
		return "", fmt.Errorf("create a container to read the image: %w", err)
	}
	r.containers[imageID] = created.ID
	return created.ID, nil
}

// Close removes the containers and images that r has created, even if ctx is cancelled.
func (r *ImageReader) Close(ctx context.Context) error {
	if r.engine == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	var errs []error
	for _, id := range r.containers {
		_, err := r.engine.API().ContainerRemove(ctx, id, client.ContainerRemoveOptions{RemoveVolumes: true})
		errs = append(errs, err)
	}
	for _, tag := range r.builtTags {
		_, err := r.engine.API().ImageRemove(ctx, tag, client.ImageRemoveOptions{PruneChildren: true})
		if !errdefs.IsNotFound(err) { // a failed build leaves no tag
			errs = append(errs, err)
		}
	}
	return errors.Join(append(errs, r.engine.Close())...)
}
