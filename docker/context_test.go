package docker_test

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/unibus/unibus/docker"
)

// standIn is an engine that has its name as its version, has no images, and fails every build.
func standIn(t *testing.T, name string) (s *httptest.Server, host string) {
	s = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		switch path.Base(r.URL.Path) {
		case "build":
			_, _ = io.WriteString(w, `{"stream": "Step 1"} {"errorDetail": {"message": "no space left on device"}}`)
		case "json":
			http.NotFound(w, r)
		default:
			_, _ = fmt.Fprintf(w, `{"Version": %q}`, name)
		}
	}))
	t.Cleanup(s.Close)
	return s, "tcp://" + s.Listener.Addr().String()
}

// describeEngine says which engine this process uses, what its children get, and how a build ends.
func describeEngine(t *testing.T) {
	version, err := docker.Engine(t.Context())
	if errors.Is(err, docker.ErrNoEngine) {
		t.Log(err)
		return
	}
	b, err := docker.New(t.Context(), docker.Options{Pause: "Dockerfile"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.PauseImage(t.Context()); !errors.Is(err, docker.ErrDiskFull) {
		t.Errorf("want the engine's answer to the build, got %v", err)
	}
	t.Logf("%s; children use %s%s.", version, os.Getenv("DOCKER_HOST"), os.Getenv("DOCKER_CONTEXT"))
}

// A process chooses its engine once, so each case runs in a child.
func TestTheEngineIsThatOfTheDockerCommand(t *testing.T) {
	const inChild = "UNIBUS_TEST_DESCRIBE_ENGINE"
	if os.Getenv(inChild) != "" {
		describeEngine(t)
		return
	}
	files, hosts := fstest.MapFS{}, map[string]string{"stopped": "unix://stopped.sock", "remote": "ssh://localhost"}
	write := func(name, text string) { files[name] = &fstest.MapFile{Data: []byte(text), Mode: 0o700} }
	folder := func(kind, name string) string {
		return fmt.Sprintf(".docker/contexts/%s/%x/", kind, sha256.Sum256([]byte(name)))
	}
	for _, name := range []string{"one", "two"} {
		s, host := standIn(t, name)
		s.Start()
		hosts[name] = host
	}
	secure, host := standIn(t, "secure")
	secure.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	secure.StartTLS()
	hosts["secure"], hosts["keyless"] = host, host
	hosts["misnamed"] = strings.Replace(host, "127.0.0.1", "localhost", 1)
	hosts["unverified"] = hosts["misnamed"]
	key, err := x509.MarshalPKCS8PrivateKey(secure.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	cert := &pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}
	for file, b := range map[string]*pem.Block{"ca": cert, "cert": cert, "key": {Type: "PRIVATE KEY", Bytes: key}} {
		write(".docker/"+file+".pem", string(pem.EncodeToMemory(b)))
		for _, name := range []string{"secure", "misnamed", "unverified", "keyless"} {
			write(folder("tls", name)+"docker/"+file+".pem", string(pem.EncodeToMemory(b)))
		}
	}
	delete(files, folder("tls", "keyless")+"docker/key.pem")
	for name, host := range hosts {
		write(folder("meta", name)+"meta.json",
			fmt.Sprintf(`{"Endpoints": {"docker": {"Host": %q, "SkipTLSVerify": %t}}}`, host, name == "unverified"))
	}
	write("docker-credential-expired", "#!/bin/sh\necho the login has expired; exit 1")

	for _, c := range []struct{ current, env, otherwise, engine, says string }{
		{current: "one", engine: "one"},
		{current: "one", env: "HOME=~/other DOCKER_CONFIG=~/.docker", engine: "one"},
		{current: "one", env: "DOCKER_CERT_PATH=~/.docker DOCKER_TLS_VERIFY=1", engine: "one"},
		{current: "one", env: "DOCKER_CONTEXT=two", engine: "two"},
		{current: "one", env: "DOCKER_CONTEXT=one DOCKER_HOST=" + hosts["two"], engine: "two"},
		{current: "secure", engine: "secure"},
		{env: "DOCKER_TLS_VERIFY=1 DOCKER_HOST=" + hosts["secure"], engine: "secure"},
		{current: "unverified", says: "Docker Engine secure"},
		{current: "misnamed", says: "failed to verify certificate"},
		{env: "DOCKER_CONTEXT=default", otherwise: "two", engine: "two"},
		{current: "stopped", otherwise: "two", engine: "two", says: "stopped.sock"},
		{current: "remote", otherwise: "two", engine: "two", says: "ssh:// is not supported"},
		{env: "DOCKER_CONTEXT=stopped", otherwise: "two", says: `no Docker engine answers: the Docker context "stopped"`},
		{env: "DOCKER_CONTEXT=unknown", says: "does not exist"},
		{env: "DOCKER_CONTEXT=keyless", says: "has no key.pem"},
		{env: "DOCKER_HOST=" + hosts["remote"], says: "ssh:// is not supported"},
	} {
		write(".docker/config.json",
			fmt.Sprintf(`{"currentContext": %q, "credHelpers": {"registry.invalid": "expired"}}`, c.current))
		write(".testcontainers.properties", "tc.host="+hosts[c.otherwise]) // in place of the machine's own socket
		home := t.TempDir()
		if err := os.CopyFS(home, files); err != nil {
			t.Fatal(err)
		}
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
		cmd.Env = []string{inChild + "=1", "HOME=" + home, "PATH=" + home}
		for variable := range strings.FieldsSeq(c.env) {
			cmd.Env = append(cmd.Env, strings.Replace(variable, "~", home, 1))
		}
		out, err := cmd.CombinedOutput()
		uses := fmt.Sprintf("Docker Engine %s, API ; children use %s.", c.engine, hosts[c.engine])
		if err != nil || !strings.Contains(string(out), c.says) || c.engine != "" && !strings.Contains(string(out), uses) {
			t.Errorf("%+v: %v\n%s", c, err, out)
		}
	}
}
