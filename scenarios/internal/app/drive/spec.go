// Package drive generates load for a user's application and records the outcome of each request.
//
// A driver is an entry under `drive` in an experiment file. It repeats one request at a fixed rate:
// an HTTP request, a NATS publish or request, or a shell command. A setup step is an entry under
// `setup`. It has the same form, but runs before the drivers, is retried until it succeeds, and can
// save parts of its response (a login token, say) for later templates.
//
// A template that contains ${ID} or ${NUMBER} gets a unique value in every request. [Values] issues
// these values and recognizes them in NATS messages and in the output of verify commands, which lets
// the checkers follow a request to its effects. Drivers never retry, so a duplicate effect is not
// caused by the driver. A failed request may still have had an effect, so its outcome is recorded as
// unknown. A driver's own behavior as a NATS client is not checked.
package drive

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/internal/base/subject"
)

const (
	defaultRate = 5
	maxRate     = 1000
)

// Spec describes a driver or a setup step. Exactly one of HTTP, Publish, Request and Run is set.
type Spec struct {
	Name    string            `json:"name"`
	HTTP    string            `json:"http,omitempty"`    // [METHOD] URL
	Publish string            `json:"publish,omitempty"` // a subject
	Request string            `json:"request,omitempty"` // a subject
	Run     string            `json:"run,omitempty"`     // a command line for sh
	In      string            `json:"in,omitempty"`      // the Compose service that executes Run; "" for the host
	Body    string            `json:"body,omitempty"`
	Headers map[string]string `json:"headers,omitempty"`
	Rate    float64           `json:"rate,omitempty"`    // requests per second
	Outside bool              `json:"outside,omitempty"` // HTTP may leave the test's Compose project

	// Save maps a variable name to the part of a setup step's response to store in it, such as
	// "field token".
	Save map[string]string `json:"save,omitempty"`
	// Saved holds the values that earlier setup steps saved. No value is empty.
	Saved map[string]string `json:"-"`
}

// The two forms of a unique value.
const (
	idVariable     = "${ID}"
	numberVariable = "${NUMBER}"
)

var variable = regexp.MustCompile(`\$\{\w+\}`)

// templates concatenates all fields that may contain variables, for searching.
func (s Spec) templates() string {
	return strings.Join(append(slices.Sorted(maps.Values(s.Headers)), s.HTTP, s.Publish, s.Request, s.Run, s.Body), " ")
}

// HasUniqueValue reports whether each request carries a unique value, ${ID} or ${NUMBER}.
func (s Spec) HasUniqueValue() bool {
	return strings.Contains(s.templates(), idVariable) || strings.Contains(s.templates(), numberVariable)
}

// IsProgram reports whether Run is a load generator, such as k6, that makes its own requests. Such
// a command runs as a long-lived process instead of through a [Driver].
func (s Spec) IsProgram() bool {
	return s.Run != "" && s.In == "" && s.Rate == 0 && !s.HasUniqueValue()
}

// NeedsHost reports whether the driver needs HTTP, a shell or environment variables, which the
// simulation does not provide.
func (s Spec) NeedsHost() bool { return s.HTTP+s.Run != "" || len(s.environment()) > 0 }

// environment lists the environment variables that [Spec.expand] reads. It is empty for a command,
// whose variables are expanded by the shell.
func (s Spec) environment() (names []string) {
	for _, v := range variable.FindAllString(s.templates(), -1) {
		if name := strings.Trim(v, "${}"); v != idVariable && v != numberVariable && s.Run == "" && s.Saved[name] == "" {
			names = append(names, name)
		}
	}
	return names
}

func (s Spec) methodAndURL() (method, target string) {
	if method, target, ok := strings.Cut(strings.TrimSpace(s.HTTP), " "); ok {
		return strings.ToUpper(method), strings.TrimSpace(target)
	}
	if s.Body != "" {
		return http.MethodPost, s.HTTP
	}
	return http.MethodGet, s.HTTP
}

// Address returns the HOST:PORT that HTTP requests go to, or "" if the URL cannot be parsed.
func (s Spec) Address() string {
	_, target := s.sample().methodAndURL()
	u, err := url.Parse(target)
	if err != nil {
		return ""
	}
	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme]))
}

// addressIsSaved reports whether the host or port depends on a saved value, which would let the
// application's response decide where requests go. It changes every saved value and compares the
// addresses.
func (s Spec) addressIsSaved() bool {
	other := s
	other.Saved = map[string]string{}
	for name, value := range s.Saved {
		other.Saved[name] = value + "0"
	}
	return other.Address() != s.Address()
}

func isSubject(s string) bool { return subject.Valid(s) && !strings.ContainsAny(s, "*>") }

var urlPath = regexp.MustCompile(`://[^/]*(/[^?#]*)`)

// String describes the request for reports. It omits credentials, the query and the command line,
// which may contain secrets.
func (s Spec) String() string {
	method, target := s.methodAndURL()
	switch path := urlPath.FindStringSubmatch(target); {
	case path != nil:
		return method + " " + path[1]
	case s.HTTP != "":
		return method + " /"
	case s.Run != "":
		return "The command of " + s.Name
	}
	return "The message on " + s.Publish + s.Request
}

// Check validates s and returns the first error.
func (s Spec) Check() error {
	for _, name := range s.environment() {
		if _, set := os.LookupEnv(name); !set {
			return fmt.Errorf("${%s} is not in your environment, and no earlier step of 'setup' saves it; "+
				"the unique values are ${ID} and ${NUMBER}", name)
		}
	}
	for _, source := range slices.Sorted(maps.Values(s.Save)) {
		if err := s.checkSource(source); err != nil {
			return err
		}
	}
	sample := s.sample()
	for _, name := range slices.Sorted(maps.Keys(sample.Headers)) {
		if strings.ContainsAny(sample.Headers[name], "\r\n") {
			return fmt.Errorf("the header %s cannot carry a value with a line break", name)
		}
	}
	_, target := sample.methodAndURL()
	u, err := url.Parse(target)
	isWebAddress := err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https")
	kinds := slices.DeleteFunc([]string{s.HTTP, s.Publish, s.Request, s.Run}, func(k string) bool { return k == "" })
	switch to := sample.Publish + sample.Request; {
	case len(kinds) != 1:
		return errors.New("a driver or a step needs one of the keys http, publish, request and run")
	case s.addressIsSaved():
		return errors.New("a value of 'setup' cannot be in the host or the port: put it after a / or a ?")
	case s.HTTP != "" && !isWebAddress:
		return errors.New("http is not a request such as POST http://api:8080/orders")
	case to != "" && !isSubject(to):
		return fmt.Errorf("%q is not a subject such as orders.new", s.Publish+s.Request)
	case s.Run != "" && (s.Body != "" || len(s.Headers) > 0):
		return errors.New("a command has no body and no headers: write them into 'run'")
	case s.Run == "" && s.In != "":
		return errors.New("'in' is for 'run'")
	case s.HTTP == "" && s.Outside:
		return errors.New("'outside' is for 'http'")
	case !(s.Rate >= 0 && s.Rate <= maxRate): // also rejects NaN
		return fmt.Errorf("rate is %g, and the limit is %d a second", s.Rate, maxRate)
	}
	return nil
}
