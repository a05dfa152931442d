package docker

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/moby/client"
)

// The docker command finds its engine by DOCKER_HOST, or else by a context: that of DOCKER_CONTEXT,
// or the current one of its configuration. testcontainers knows no contexts. So this file translates
// a context into DOCKER_HOST and its TLS variables, which Compose and child processes inherit too.

const (
	envContext = "DOCKER_CONTEXT"
	envConfig  = "DOCKER_CONFIG"
	envTLS     = "DOCKER_TLS" // without it, the docker command uses TLS only if it is to verify the engine
)

// variables are changes of the environment. An empty value removes a variable.
type variables map[string]string

func (v variables) export() (err error) {
	for name, value := range v {
		if value == "" {
			err = errors.Join(err, os.Unsetenv(name))
		} else {
			err = errors.Join(err, os.Setenv(name, value))
		}
	}
	return err
}

// engineVariables returns the variables that lead to the engine of the docker command.
func engineVariables() (variables, error) {
	home, _ := os.UserHomeDir() // without one there is no configuration
	dir := cmp.Or(os.Getenv(envConfig), filepath.Join(home, ".docker"))
	if os.Getenv(client.EnvOverrideHost) != "" {
		if os.Getenv(client.EnvTLSVerify) == "" || lackingTLSFile(dir) != "" {
			return nil, nil
		}
		return variables{client.EnvOverrideCertPath: cmp.Or(os.Getenv(client.EnvOverrideCertPath), dir)}, nil
	}
	name := os.Getenv(envContext)
	if name == "" {
		config, err := readJSON[struct{ CurrentContext string }](filepath.Join(dir, "config.json"))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("find the current Docker context: %w", err)
		}
		name = config.CurrentContext
	}
	if name == "" || name == "default" {
		return nil, nil
	}
	v, err := readContext(dir, name)
	if err == nil {
		err = listens(v[client.EnvOverrideHost])
	}
	if err != nil {
		return nil, fmt.Errorf("the Docker context %q: %w", name, err)
	}
	return v, nil
}

// contextMeta is what 'docker context create' stores.
type contextMeta struct {
	Endpoints map[string]struct {
		Host          string
		SkipTLSVerify bool
	}
}

// readContext reads a context below the configuration folder of the docker command.
func readContext(dir, name string) (variables, error) {
	id := fmt.Sprintf("%x", sha256.Sum256([]byte(name)))
	meta, err := readJSON[contextMeta](filepath.Join(dir, "contexts", "meta", id, "meta.json"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errors.New("it does not exist; see 'docker context ls'")
	}
	if err != nil {
		return nil, err
	}
	endpoint := meta.Endpoints["docker"]
	v := variables{client.EnvOverrideHost: endpoint.Host, client.EnvOverrideCertPath: "", client.EnvTLSVerify: "",
		envTLS: ""}
	certs, err := filepath.Abs(filepath.Join(dir, "contexts", "tls", id, "docker"))
	if err != nil {
		return nil, err
	}
	files, _ := os.ReadDir(certs) // most contexts have none
	if !strings.HasPrefix(endpoint.Host, "tcp://") || len(files) == 0 && !endpoint.SkipTLSVerify {
		return v, nil
	}
	if file := lackingTLSFile(certs); file != "" {
		return nil, fmt.Errorf("it uses TLS and has no %s; give it ca, cert and key with 'docker context update'", file)
	}
	v[client.EnvOverrideCertPath], v[envTLS] = certs, "1"
	if !endpoint.SkipTLSVerify {
		v[client.EnvTLSVerify] = "1"
	}
	return v, nil
}

// lackingTLSFile names a file that a folder needs to serve as DOCKER_CERT_PATH, or returns "".
func lackingTLSFile(dir string) string {
	for _, name := range []string{"ca.pem", "cert.pem", "key.pem"} {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			return name
		}
	}
	return ""
}

func readJSON[T any](path string) (v T, err error) {
	text, err := os.ReadFile(path)
	if err != nil || len(text) == 0 {
		return v, err
	}
	if err := json.Unmarshal(text, &v); err != nil {
		return v, fmt.Errorf("read %s: %w", path, err)
	}
	return v, nil
}

// listens checks that the address of an engine accepts connections.
func listens(host string) error {
	u, err := client.ParseHostURL(host)
	if err != nil {
		return err
	}
	if u.Scheme == "ssh" {
		return errors.New("ssh:// is not supported; run chaos on the engine's machine, or choose a local engine")
	}
	conn, err := net.DialTimeout(u.Scheme, u.Host, connectTimeout)
	if err != nil {
		return err
	}
	return conn.Close()
}
