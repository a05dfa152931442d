package compose

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/sut/cluster"
)

func projectOf(t *testing.T, service string, allow ...string) (*Project, error) {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "raw.env"), []byte("WORD=pa$word\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	source, err := Read(t.Context(), []string{filepath.Join(dir, "compose.yaml")}, nil, []byte(`
services: {nats: {image: nats}, a: {image: yours, `+service+`}}
networks: {shared: {external: true}, own: {name: yours}}
volumes: {shared: {external: true}, own: {name: yours}, disk: {driver_opts: {o: bind, device: /srv}}}`))
	if err != nil {
		t.Fatal(err)
	}
	_, p, err := source.ForTest(app.Config{Compose: &app.Compose{Allow: allow}}, []cluster.NodeID{"n1"})
	return p, err
}

func TestWaysOutAreRefusedByName(t *testing.T) {
	for service, name := range map[string]string{
		"privileged: true": "a", "network_mode: host": "a", "pid: host": "a", "cap_add: [cap_sys_admin]": "a",
		"volumes: ['/var/run/docker.sock:/s:ro']": "a", "volumes: ['/:/host:ro']": "a", "devices: [/dev/sda]": "a",
		"volumes: ['shared:/d']": "shared", "volumes: ['disk:/d']": "disk", "networks: [shared]": "shared",
	} {
		if _, err := projectOf(t, service); err == nil || !strings.Contains(err.Error(), name+" in 'compose.allow'") {
			t.Errorf("%s: %v", service, err)
		}
		if _, err := projectOf(t, service, name); err != nil {
			t.Errorf("%s, allowed: %v", service, err)
		}
	}
}

func TestCopySharesNoNameWithTheUsersStack(t *testing.T) {
	p, err := projectOf(t, `build: ., container_name: yours, ports: ["5432:5432"], networks: [own], labels: {a: yours},
  volumes: ["own:/a", ".:/b", "./raw.env:/c"], env_file: [{path: raw.env, format: raw}]`)
	if err != nil {
		t.Fatal(err)
	}
	model, copies := p.isolate(nil)
	file, err := render(model)
	if err != nil || len(copies) != 2 || !model.Networks["own"].Internal {
		t.Errorf("%v; copies: %v; networks: %v", err, copies, model.Networks)
	}
	for part, want := range map[string]int{": yours": 0, "published": 0, "- yours": 1, "pa$$word": 1, "type: bind": 2,
		"read_only: true": 2, "inhibit_ipv4": 2} {
		if got := strings.Count(string(file), part); got != want {
			t.Errorf("%q is there %d times, want %d:\n%s", part, got, want, file)
		}
	}
}
