package compose

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/docker"
)

// findTool returns the user's Compose.
func findTool(ctx context.Context) ([]string, error) {
	if exec.CommandContext(ctx, "docker", "compose", "version").Run() == nil {
		return []string{"docker", "compose"}, nil
	}
	if _, err := exec.LookPath("docker-compose"); err != nil {
		return nil, errors.New("the experiment has 'compose', and neither 'docker compose' nor docker-compose is installed")
	}
	return []string{"docker-compose"}, nil
}

// compose runs the user's Compose on a file. That may have secrets, so it goes through a pipe.
func (p *Project) compose(ctx context.Context, name string, file []byte, args ...string) error {
	const shownLines = 12
	cmd := exec.CommandContext(ctx, p.tool[0], slices.Concat(p.tool[1:],
		[]string{"--project-name", name, "--file", "-"}, args)...)
	cmd.Dir, cmd.Stdin = "/", bytes.NewReader(file) // where it finds no .env
	cmd.Env = slices.Concat(os.Environ(), p.variables, []string{"COMPOSE_HTTP_TIMEOUT=300"})
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, 10*time.Second
	out, err := cmd.CombinedOutput()
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	lines := strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' || r == '\r' })
	return fmt.Errorf("%s %s: %w\n%s", strings.Join(p.tool, " "), args[0], err,
		strings.Join(lines[max(len(lines)-shownLines, 0):], "\n"))
}

// Build makes the images, under tags of the test's own, and pulls those that are missing. pause is the
// static binary of docker/pause.
func (p *Project) Build(ctx context.Context, pause string) (err error) {
	if p.tool, err = findTool(ctx); err != nil {
		return err
	}
	engine, err := docker.New(ctx, docker.Options{Pause: pause})
	if err != nil {
		return fmt.Errorf("the experiment has 'compose': %w", err)
	}
	defer func() { _ = engine.Close() }() // all requests have ended
	// Only now does DOCKER_HOST name the engine's socket, which no service may mount.
	if err := errors.Join(p.refusals()...); err != nil {
		return err
	}
	if p.relayImage, err = engine.PauseImage(ctx); err != nil {
		return err
	}
	model, _ := p.isolate(nil)
	if err := useHostPaths(model, engine.HostPath); err != nil { // refuses before the build
		return err
	}
	file, err := render(model)
	if err != nil {
		return err
	}
	if err := p.compose(ctx, "chaos-build", file, "build"); err != nil {
		return err
	}
	for _, name := range model.ServiceNames() {
		image := model.Services[name].Image
		if _, err := engine.API().ImageInspect(ctx, image); err == nil {
			continue
		}
		if err := p.compose(ctx, "chaos-build", file, "pull", "--quiet", name); err != nil {
			return fmt.Errorf("the image %s is missing; if the test can do without %s, name it in 'compose.without': %w",
				image, name, err)
		}
	}
	return nil
}
