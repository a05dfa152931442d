package app

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/app/drive"
)

type names = map[string]string

func TestSetupWaitsAndHandsValuesOn(t *testing.T) {
	t.Parallel()
	const token = `a&b" $(c)`
	var logins atomic.Int32
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch body, _ := io.ReadAll(r.Body); {
		case r.URL.Path != "/login":
			_, _ = fmt.Fprintf(w, "%s|%s|%s", r.URL.Query().Get("t"), r.Header.Get("Key"), body)
		case logins.Add(1) == 1:
			w.WriteHeader(http.StatusServiceUnavailable)
		default:
			w.Header().Set("Set-Cookie", "sid=cookie; Path=/")
			w.Header().Set("Key", "header")
			w.WriteHeader(http.StatusSeeOther)
			_, _ = fmt.Fprintf(w, `{"users": [{"token": %q}]}`, token)
		}
	}))
	defer api.Close()
	g := newStage(t).app
	g.SetupSteps = []drive.Spec{
		{HTTP: api.URL + "/login", Save: names{"T": "field users.0.token", "C": "cookie sid", "H": "header key"}},
		{HTTP: api.URL + "?t=${T}", Headers: names{"Key": "${C} ${H}"}, Body: `["${T}"]`, Save: names{"A": "output"}},
		{HTTP: api.URL, Body: "t=${T}", Save: names{"B": "output"}},
		{Run: `printf '%s\n' "${A}${B}"`, Save: names{"ALL": "output"}},
	}
	err := g.runSetup(t.Context())
	const want = token + `|cookie header|["a\u0026b\" $(c)"]||t=a%26b%22%20%24%28c%29`
	if got := g.drivers.saved["ALL"]; err != nil || got != want || logins.Load() != 2 || len(g.Secrets()) != 6 {
		t.Errorf("%v; %d logins, %d secrets; got %s, want %s", err, logins.Load(), len(g.Secrets()), got, want)
	}
}

func TestFailedSetupIsNoVerdict(t *testing.T) {
	api := httptest.NewServer(http.NotFoundHandler())
	defer api.Close()
	for want, step := range map[string]drive.Spec{
		"failed: 404 Not Found":   {HTTP: api.URL},
		"failed: exit status 127": {Run: "exit 127"},
		"has no field token":      {Run: `echo '{"jwt": "secret"}'`, Save: names{"T": "field token"}},
		"several lines":           {Run: "echo secret; echo INSERT", Save: names{"T": "output"}},
		"more than 1 MiB":         {Run: "head -c 2000000 /dev/zero", Save: names{"T": "output"}},
	} {
		g := newStage(t).app
		g.SetupSteps = []drive.Spec{step}
		err := g.runSetup(t.Context())
		claims := g.Claims(&engine.Run{Rec: g.env.Recorder}, check.Window{})
		if !errors.Is(err, engine.ErrClusterFailed) || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "secret") || len(claims) > 0 {
			t.Errorf("%v, want %s; %d claims", err, want, len(claims))
		}
	}
}

func TestMistakesOfASetup(t *testing.T) {
	for want, step := range map[string]drive.Spec{
		"<nil>":                 {Run: `psql -c "select '${T}', ${NUMBER}" $own`},
		"${TOKN} is not":        {HTTP: "http://shop/${TOKN}"},
		"${LATER} is not":       {Run: "echo ${LATER}", Save: names{"LATER": "output"}},
		"single quotes":         {Run: `curl -d '{"t": "${T}"}'`},
		"may be your own stack": {HTTP: "http://localhost:81"},
		"host or the port":      {HTTP: "http://shop:808${T}"},
		`"PATH" is taken`:       {Run: "x", Save: names{"PATH": "output"}},
		"has no cookie":         {Run: "x", Save: names{"C": "cookie sid"}},
		"'field user.token'":    {Run: "x", Save: names{"C": "token"}},
	} {
		g := guestWith(drive.Spec{HTTP: "http://shop/${T}"})
		step.Name = "second"
		g.SetupSteps = []drive.Spec{{Name: "first", Run: "login", Save: names{"T": "output"}}, step}
		if err := g.checkEntries(map[string]bool{}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v, want %s", err, want)
		}
		if g.hostCommandText() == "" {
			t.Error("Compose in a step would mean the user's own stack")
		}
	}
}
