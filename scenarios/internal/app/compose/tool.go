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

// This file runs the user's own Compose command. It never sees the user's files, only the project as isolate rewrites
// it for a test. In that project, small relay containers take the place of the NATS services and pass connections on
// to the cluster under test.

// findCompose returns the command that runs Compose: 'docker compose' if it works, or else docker-compose.
func findCompose(ctx context.Context) ([]string, error) {
	if exec.CommandContext(ctx, "docker", "compose", "version").Run() == nil {
		return []string{"docker", "compose"}, nil
	}
	if _, err := exec.LookPath("docker-compose"); err != nil {
		return nil, errors.New("the experiment uses 'compose', but neither 'docker compose' nor docker-compose is installed")
	}
	return []string{"docker-compose"}, nil
}

// compose runs a Compose subcommand on file, under the project name name. The file may contain secrets, so it is
// passed on standard input. An error includes the end of Compose's output.
func (p *Project) compose(ctx context.Context, name string, file []byte, args ...string) error {
	const shownLines = 12
	cmd := exec.CommandContext(ctx, p.composeCmd[0], slices.Concat(p.composeCmd[1:],
		[]string{"--project-name", name, "--file", "-"}, args)...)
	cmd.Dir = "/" // so that Compose finds no .env
	cmd.Stdin = bytes.NewReader(file)
	// docker-compose v1 gives up on a request to the engine after 60 s by default, which a busy machine can exceed.
	cmd.Env = slices.Concat(os.Environ(), p.variables, []string{"COMPOSE_HTTP_TIMEOUT=300"})
	// Interrupt Compose as Ctrl-C would, and kill it only if it has not exited after WaitDelay.
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 10 * time.Second
	out, err := cmd.CombinedOutput()
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	lines := strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' || r == '\r' })
	return fmt.Errorf("%s %s: %w\n%s", strings.Join(p.composeCmd, " "), args[0], err,
		strings.Join(lines[max(len(lines)-shownLines, 0):], "\n"))
}

// Build builds the project's images under tags that are private to the tests, and pulls the missing images. pause and
// agent are the paths of static binaries: docker/pause, which the relays run, and cmd/faultd, which cuts services off.
// Call Build before [Project.Create].
func (p *Project) Build(ctx context.Context, pause, agent string) (err error) {
	p.agent = agent
	if p.composeCmd, err = findCompose(ctx); err != nil {
		return err
	}
	engine, err := docker.New(ctx, docker.Options{Pause: pause})
	if err != nil {
		return fmt.Errorf("the experiment uses 'compose', which needs Docker: %w", err)
	}
	defer func() { _ = engine.Close() }() // all requests have ended
	// Check again for settings that could touch the user's own data (refuse.go). Only after docker.New does DOCKER_HOST
	// name the engine's socket, which no service may mount.
	if err := errors.Join(p.refusalErrors()...); err != nil {
		return err
	}
	if p.relayImage, err = engine.PauseImage(ctx); err != nil {
		return err
	}
	// Building creates no containers, so it needs no labels and no copies of bind mounts.
	model, _ := p.isolate(nil)
	if err := useHostPaths(model, engine.HostPath); err != nil { // fail before the slow build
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
