package checkup_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/unibus/unibus/scenarios/checkup"
)

func TestContext(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", dir)
	if l, err := checkup.ReadContext(""); err != nil || l != (checkup.Login{}) {
		t.Errorf("without a selected context: %+v, %v", l, err)
	}
	if err := os.MkdirAll(filepath.Join(dir, "nats", "context"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"context.txt":       "prod\n",
		"context/prod.json": `{"url": "nats://192.0.2.1:4222", "user": "sys", "password": "secret", "ca": "ca.pem"}`,
	} {
		if err := os.WriteFile(filepath.Join(dir, "nats", name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	saved, err := checkup.ReadContext("")
	if err != nil {
		t.Fatal(err)
	}
	if got := (checkup.Login{}).Or(saved); got != saved || got.Password != "secret" {
		t.Errorf("the selected context gives %+v", got)
	}
	if got := (checkup.Login{Creds: "my.creds"}).Or(saved); got.User != "" || got.Password != "" || got.CA != "ca.pem" {
		t.Errorf("own credentials are mixed with those of the context: %+v", got)
	}
	if _, err := checkup.ReadContext("other"); err == nil {
		t.Error("a context that does not exist is read")
	}
}
