package discover_test

import (
	"os"
	"regexp"
	"testing"
)

func TestVerifyRunsInTheDatabase(t *testing.T) {
	const (
		project = "-- compose.yaml --\nservices:\n  nats: {image: 'nats:2.14.3', command: -js}\n" +
			"  worker: {image: shop/worker, environment: {NATS_URL: 'nats://nats', DB: 'main:5432'}}\n"
		postgres = "  store: {image: 'postgres:16'}\n"
	)
	for name, tc := range map[string]struct{ services, want string }{
		"client": {postgres + "  a: {image: postgres, command: psql -h store -U postgres -c 'select 1'}", "store"},
		"script": {postgres + "  a: {image: postgres, entrypoint: /seed.sh}", "store"},
		"awaited job": {"  a: {image: postgres}\n" + postgres +
			"  b: {image: b, depends_on: {a: {condition: service_completed_successfully}}}", "store"},
		"built job":   {postgres + "  a: {build: .}\n-- Dockerfile --\nFROM postgres\nCMD psql -f /seed.sql", "store"},
		"replica":     {postgres + "  a: {image: postgres, depends_on: [store]}", "store"},
		"exporter":    {"  a: {image: bitnami/postgres-exporter}\n  store: {image: redis}", "store"},
		"another one": {"  a: {image: postgres}\n  main: {image: postgres, command: -c fsync=on}", "main"},
		"only a job":  {"  a: {image: postgres, command: psql -h db.example -U postgres}", ""},
		"server and client": {
			"  store: {image: mongo, command: [sh, -c, 'mongod --replSet r & mongosh --eval x; wait']}", "store"},
	} {
		t.Run(name, func(t *testing.T) {
			must(draftOf(t, project+tc.services+"\n").Write())
			verify := regexp.MustCompile(`# verify: \{(?:in: "(\w+)")?.*`).FindSubmatch(must(os.ReadFile("chaos.yaml")))
			if verify == nil || string(verify[1]) != tc.want {
				t.Errorf("got %q, want it to run in %q", verify, tc.want)
			}
		})
	}
}
