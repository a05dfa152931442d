//go:build unix

package compose

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/tools/txtar"

	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/sut/cluster"
)

// enterProject takes compose.yaml, followed by other files as in an archive.
func enterProject(t *testing.T, files string) {
	t.Helper()
	t.Chdir(t.TempDir())
	tree, err := txtar.FS(txtar.Parse([]byte("-- compose.yaml --\n" + files)))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.CopyFS(".", tree), os.MkdirAll("d/e", 0o700)); err != nil {
		t.Fatal(err)
	}
}

func readForTest(ctx context.Context, without ...string) (*Project, error) {
	source, err := Read(ctx, []string{"."}, nil, nil, without...)
	if err != nil {
		return nil, err
	}
	_, p, err := source.ForTest(app.Config{Compose: &app.Compose{Without: without}}, []cluster.NodeID{"n1"})
	return p, err
}

func TestEachFileHasALimit(t *testing.T) {
	const other, nested = "\n-- d/o.yml --\nservices: {o: {image: o}}\n", "include: [d/a.yml]\n-- d/a.yml --\n"
	extends := func(file string) string {
		return "services: {b: {extends: a}, a: {extends: {service: a, file: " + file + "}}}\n"
	}
	for _, c := range []struct{ bad, files string }{
		{".env", "services: {}"},
		{"x", "services: {a: {env_file: x}}"},
		{"x", "services: {a: {label_file: x}}"},
		{"x", "include: [{path: d/o.yml, env_file: x}]" + other},
		{"x", "include: [{path: [d/o.yml, x]}]" + other},
		{"x", "services: {}\n---\nx-a: &a {env_file: [/dev/null, x]}\ninclude: !override [{<<: *a, path: d/o.yml}]" + other},
		{"x", "name: x\ninclude: [$COMPOSE_PROJECT_NAME]"},
		{"d/.env", "include: [d/o.yml]" + other},
		{"d/e/.env", "include: [{path: d/o.yml, project_directory: d/e}]" + other},
		{"d/e/x", "include: [{path: a.yml, project_directory: d/e}]\n-- a.yml --\ninclude: [x]"},
		{"d/x", nested + "include: [{path: o.yml, env_file: $FILE}]\n-- d/.env --\nFILE=x" + other},
		{"d/x", nested + "services: {a: {label_file: x}}"},
		{"d/e/x", nested + extends("e/b.yml") + "-- d/e/b.yml --\n" + extends("x")},
	} {
		enterProject(t, c.files)
		if err := errors.Join(os.WriteFile(c.bad, nil, 0o600), os.Truncate(c.bad, maxFileBytes+1)); err != nil {
			t.Fatal(err)
		}
		if _, err := readForTest(t.Context()); err == nil || !strings.Contains(err.Error(), c.bad+": larger") {
			t.Fatalf("%s: %v", c.files, err)
		}
		if err := errors.Join(os.Remove(c.bad), syscall.Mkfifo(c.bad, 0o600)); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		if _, err := readForTest(ctx); err == nil || !strings.Contains(err.Error(), c.bad+" is a pipe") {
			t.Errorf("%s: %v", c.files, err)
		}
		cancel()
	}
}

func TestACycleThroughAnOverrideIsRefused(t *testing.T) {
	enterProject(t, "include: [{path: [a.yml, compose.yaml]}]\n-- a.yml --\nservices: {}")
	if _, err := readForTest(t.Context()); err == nil || !strings.Contains(err.Error(), "cycle") {
		t.Error(err)
	}
}

func TestVariablesMayComeFromAPipe(t *testing.T) {
	enterProject(t, "services: {nats: {image: nats}, a: {env_file: [/dev/null, pipe], label_file: l}}\n-- l --\nb=2")
	if err := syscall.Mkfifo("pipe", 0o600); err != nil {
		t.Fatal(err)
	}
	go func() { _ = os.WriteFile("pipe", []byte("A=1"), 0o600) }() // or the read fails
	p, err := readForTest(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if a := p.model.Services["a"]; a.Environment.ToMapping()["A"] != "1" || a.Labels["b"] != "2" {
		t.Error(a.Environment, a.Labels)
	}
}

func TestOnlyAServiceThatStartsNeedsItsFiles(t *testing.T) {
	for _, key := range []string{"env_file: missing", "label_file: missing", "env_file: wrong"} {
		enterProject(t, "services: {nats: {image: nats, env_file: missing}, a: {"+key+"}}\n-- wrong --\nA='")
		if _, err := readForTest(t.Context()); err == nil {
			t.Errorf("%s is accepted", key)
		}
		if _, err := readForTest(t.Context(), "a"); err != nil {
			t.Errorf("%s: %v", key, err)
		}
	}
}

func TestSecretsReachComposeOnlyInItsEnvironment(t *testing.T) {
	enterProject(t, `include: [d/a.yml, d/e/a.yml]
services: {nats: {image: nats, secrets: [idle]}, a: {secrets: [d, e], configs: [c], build: {secrets: [b]}}}
secrets: {b: {environment: BUILD}, idle: {environment: IDLE}}
configs: {c: {environment: CONF}}
-- .env --
BUILD='s3cret$b'
CONF=s3cret-c
IDLE=s3cret
-- d/a.yml --
secrets: {d: {environment: WORD}}
-- d/.env --
WORD=s3cret-d
-- d/e/a.yml --
secrets: {e: {environment: WORD}}
-- d/e/.env --
WORD=s3cret-e`)
	p, err := readForTest(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	model, _ := p.isolate(nil)
	file, err := render(model)
	if err != nil || strings.Contains(string(file), "s3cret") || !strings.Contains(string(file), "environment: WORD_") {
		t.Errorf("%v:\n%s", err, file)
	}
	p.composeCmd = []string{"sh", "-c", `test "$BUILD $CONF $WORD $WORD_ $IDLE" = 's3cret$b s3cret-c s3cret-d s3cret-e '`}
	if err := p.compose(t.Context(), "copy", file, "up"); err != nil {
		t.Error(err)
	}
	t.Setenv("TMPDIR", t.TempDir())
	if _, environ, err := (&stack{Project: p}).WrapCompose(); err != nil || !slices.Contains(environ, "CONF=s3cret-c") {
		t.Errorf("commands get %q: %v", environ, err)
	}
}
