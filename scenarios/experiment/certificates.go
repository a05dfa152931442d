package experiment

import (
	"crypto/tls"
	"errors"
	"path/filepath"

	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/natsconf"
)

// certificate is an entry of 'cluster.certificates': a TLS certificate that the user's servers present in
// production, and that the application therefore expects.
type certificate struct {
	Line int    // in the file
	Cert string `yaml:"cert_file" need:"true" doc:"the certificate, as a PEM file"`
	Key  string `yaml:"key_file" need:"true" doc:"the private key, as a PEM file"`
	CA   string `yaml:"ca_file" doc:"the CA's certificate, as a PEM file"`
}

// read loads the PEM files, whose names are relative to dir, and checks that the key matches the certificate.
func (c certificate) read(dir string) (loaded app.Certificate, err error) {
	read := func(name string) []byte {
		content, readErr := spelling.ReadFile(resolvePath(dir, name), maxFileBytes)
		err = errors.Join(err, readErr)
		return content
	}
	loaded.Cert = read(c.Cert)
	loaded.Key = read(c.Key)
	loaded.CA = loaded.Cert // without ca_file, assume that it is self-signed
	if c.CA != "" {
		loaded.CA = read(c.CA)
	}
	if err == nil {
		_, err = tls.X509KeyPair(loaded.Cert, loaded.Key)
	}
	return loaded, err
}

// readCertificates loads the certificates in 'cluster.certificates'. If there are none, it falls back to the
// certificate in the server configuration's tls block, and ignores errors because those files may exist only in
// production. It also records whether the tls block sets verify_and_map.
func (f *File) readCertificates(p *Problems) {
	for _, c := range f.Cluster.Certificates {
		loaded, err := c.read(f.Dir)
		if err != nil {
			p.addAtLine(c.Line, "certificates: %v", err)
		}
		f.certificates = append(f.certificates, loaded)
	}
	// f.Settings is the server configuration as adapted for the test. Parse the user's file again for the original
	// paths.
	n := f.defaultNode()
	if n.Config == "" || f.Settings == nil || !f.Settings.TLS() {
		return
	}
	parsed, _ := natsconf.Source{File: f.path(n.Config), Env: n.Env}.Parse() // readCluster has reported errors
	original := &cluster.ServerConfig{Settings: parsed.Settings}
	tlsBlock, _ := parsed.Settings["tls"].(cluster.Settings)
	f.mapsUsers = tlsBlock["verify_and_map"] == true
	c := certificate{Cert: configString(original, "tls", "cert_file"), Key: configString(original, "tls", "key_file"),
		CA: configString(original, "tls", "ca_file")}
	// The paths may be relative to the experiment file or to the server configuration.
	for _, dir := range []string{f.Dir, filepath.Dir(f.path(n.Config))} {
		if loaded, err := c.read(dir); err == nil && len(f.certificates) == 0 {
			f.certificates = append(f.certificates, loaded)
		}
	}
}
