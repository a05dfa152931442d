// Package drive gives work to a user's application: requests with unique values, whose outcomes are
// recorded. A driver is not judged as a client of NATS.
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

// Spec is one driver, or one step of a setup. It has one of HTTP, Publish, Request and Run.
type Spec struct {
	Name    string            `json:"name"`
	HTTP    string            `json:"http,omitempty"`    // [METHOD] URL
	Publish string            `json:"publish,omitempty"` // a subject
	Request string            `json:"request,omitempty"` // the same
	Run     string            `json:"run,omitempty"`     // a command line for sh
	In      string            `json:"in,omitempty"`      // the service in which that runs
	Body    string            `json:"body,omitempty"`
	Headers map[string]string `json:"headers,omitempty"`
	Rate    float64           `json:"rate,omitempty"`    // requests a second
	Outside bool              `json:"outside,omitempty"` // HTTP goes past the copy of a Compose project

	Save  map[string]string `json:"save,omitempty"` // where the answer to a step has each value: "field token"
	Saved map[string]string `json:"-"`              // the values of earlier steps; none is empty
}

// The two forms of a unique value.
const (
	idVariable     = "${ID}"
	numberVariable = "${NUMBER}"
)

var variable = regexp.MustCompile(`\$\{\w+\}`)

func (s Spec) templates() string {
	return strings.Join(append(slices.Sorted(maps.Values(s.Headers)), s.HTTP, s.Publish, s.Request, s.Run, s.Body), " ")
}

// Unique reports whether each request has a value of its own.
func (s Spec) Unique() bool {
	return strings.Contains(s.templates(), idVariable) || strings.Contains(s.templates(), numberVariable)
}

// IsProgram reports whether the command makes its own requests, as k6 does. It is no [Driver] then.
func (s Spec) IsProgram() bool { return s.Run != "" && s.In == "" && s.Rate == 0 && !s.Unique() }

// NeedsHost reports whether the driver uses more of this machine than a connection to NATS.
func (s Spec) NeedsHost() bool { return s.HTTP+s.Run != "" || len(s.environment()) > 0 }

// environment lists the variables that the templates take from the user's.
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

// Address returns the HOST:PORT of the HTTP requests; "" if the URL is not valid.
func (s Spec) Address() string {
	_, target := s.sample().methodAndURL()
	u, err := url.Parse(target)
	if err != nil {
		return ""
	}
	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme]))
}

// addressIsSaved reports whether an answer of the application would decide where requests go.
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

// String names the requests in reports. It has no login, query or command line, which may be secret.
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

// Check returns the first mistake.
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
	one := s.sample()
	for _, name := range slices.Sorted(maps.Keys(one.Headers)) {
		if strings.ContainsAny(one.Headers[name], "\r\n") {
			return fmt.Errorf("the header %s cannot carry a value with a line break", name)
		}
	}
	_, target := one.methodAndURL()
	u, err := url.Parse(target)
	isWebAddress := err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https")
	kinds := slices.DeleteFunc([]string{s.HTTP, s.Publish, s.Request, s.Run}, func(k string) bool { return k == "" })
	switch to := one.Publish + one.Request; {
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
	case !(s.Rate >= 0 && s.Rate <= maxRate):
		return fmt.Errorf("rate is %g, and the limit is %d a second", s.Rate, maxRate)
	}
	return nil
}
