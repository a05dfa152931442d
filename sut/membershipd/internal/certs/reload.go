package certs

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"os"
	"regexp"
	"time"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

const (
	// pollInterval is the time between two reads of the files. Changed files are loaded once two
	// reads agree, so that a half-written pair is not.
	pollInterval = time.Second
	// retryInterval is the time after which invalid files are loaded again. The clock or the disk
	// may have been the cause.
	retryInterval = time.Minute
	// expirySoon is how long before its expiry a certificate causes a warning.
	expirySoon = 14 * 24 * time.Hour
)

// fingerprint covers the content and the mode of the files. Time, size and inode are not enough:
// tar, rsync and cp can preserve all three.
type fingerprint string

func (k *Listener) fingerprint() fingerprint {
	h := sha256.New()
	for _, path := range []string{k.cert, k.key, k.ca} {
		if path == "" {
			continue
		}
		content, err := os.ReadFile(path)
		var mode os.FileMode
		if info, statErr := os.Stat(path); statErr == nil {
			mode = info.Mode()
		}
		_, _ = fmt.Fprintf(h, "%s %v %v %x\n", path, mode, err, sha256.Sum256(content)) // a hash takes every write
	}
	return fingerprint(h.Sum(nil))
}

// Watch reloads changed files until ctx ends, and all files on a kick.
func (cs *Set) Watch(ctx context.Context, kicks <-chan struct{}) {
	ticks := tick.Every(ctx, pollInterval)
	seen := map[*Listener]fingerprint{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-kicks:
			for _, k := range cs.listeners {
				cs.reload(k, "asked for")
			}
			if len(cs.listeners) == 0 {
				cs.log.Info("no certificates to reload")
			}
		case <-ticks:
			cs.poll(seen)
		}
	}
}

// poll loads files that changed and are stable again. After retryInterval it also retries invalid
// ones. seen holds the fingerprints of the previous poll.
func (cs *Set) poll(seen map[*Listener]fingerprint) {
	for _, k := range cs.listeners {
		now := k.fingerprint()
		switch {
		case now != seen[k]:
		case now != k.tried:
			cs.reload(k, "files changed")
		case k.failed() && cs.now().Sub(k.triedAt) >= retryInterval:
			cs.reload(k, tryAgain)
		}
		seen[k] = now
	}
}

// tryAgain is the reason for loading unchanged files without a request.
const tryAgain = "try again"

func (k *Listener) failed() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.failure != ""
}

// reload loads the files of a listener. If they are invalid, the previous ones stay in use.
func (cs *Set) reload(k *Listener, why string) {
	k.tried, k.triedAt = k.fingerprint(), cs.now()
	m, err := k.load(k.triedAt)
	if err == nil {
		err = cs.checkAuthorities(k, m)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if err != nil {
		before := k.cause
		k.failure, k.cause = err.Error(), causeOf(err)
		if why == tryAgain && k.cause == before {
			return
		}
		k.failures++
		cs.log.Error("cannot use the new certificates: keep the old ones", "listener", k.listener, "why", why,
			"error", err, "not_after", k.current.Load().leaf.NotAfter)
		return
	}
	k.reloads++
	k.failure, k.cause = "", ""
	k.current.Store(m)
	cs.log.Info("certificates reloaded", "listener", k.listener, "why", why, "not_after", m.leaf.NotAfter,
		"serial", m.leaf.SerialNumber.Text(serialBase), "authorities", len(m.authorities))
}

// timeOfAttempt matches the time in crypto/x509's errors about validity.
var timeOfAttempt = regexp.MustCompile(`current time \S+`)

// causeOf returns an error's text without the time of the attempt.
func causeOf(err error) string { return timeOfAttempt.ReplaceAllString(err.Error(), "") }

// serialBase prints serial numbers as openssl does.
const serialBase = 16

// Status reports the certificates in use.
func (cs *Set) Status(now time.Time) health.TLS {
	return health.TLS{Clients: cs.Of(Clients).Status(now), Routes: cs.Of(Routes).Status(now)}
}

// Status reports the certificates of one listener. A nil Listener uses plain text.
func (k *Listener) Status(now time.Time) health.TLSListener {
	if k == nil {
		return health.TLSListener{Warning: "plain text"}
	}
	m := k.current.Load()
	k.mu.Lock()
	defer k.mu.Unlock()
	s := health.TLSListener{
		Enabled: true, ClientAuth: ClientAuthNone, NotAfter: m.leaf.NotAfter.UTC(),
		Serial: m.leaf.SerialNumber.Text(serialBase), Authorities: len(m.authorities),
		Loaded: m.loaded.UTC(), Reloads: k.reloads, ReloadFailures: k.failures, ReloadError: k.failure,
	}
	if k.clientAuth != 0 {
		s.ClientAuth = ClientAuthVerify
	}
	if a := first(m.authorities); a != nil {
		at := a.NotAfter.UTC()
		s.AuthorityNotAfter = &at
	}
	s.Warning = warning(s, now)
	return s
}

// first returns the authority that expires first.
func first(all []*x509.Certificate) (f *x509.Certificate) {
	for _, a := range all {
		if f == nil || a.NotAfter.Before(f.NotAfter) {
			f = a
		}
	}
	return f
}

func warning(s health.TLSListener, now time.Time) string {
	switch left := s.NotAfter.Sub(now); {
	case left <= 0:
		return "the certificate has expired"
	case s.ReloadError != "":
		return "the files hold certificates that cannot be used"
	case left < expirySoon:
		return fmt.Sprintf("the certificate expires in %.1f days", left.Hours()/24)
	}
	return ""
}
