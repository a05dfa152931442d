package model

import (
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// judgeAdministration judges the answers to requests that change a stream or describe it.
func (s *stream) judgeAdministration() {
	for _, c := range s.calls {
		if c.code == errNoStream && c.calm && c.config == nil && c.consumer == "" {
			if !s.judgeExistence(c) {
				return
			}
		}
		switch c.api {
		case apiInfo:
			s.judgeConfig(c)
		case apiCreate, apiUpdate:
			s.judgeEdit(c)
		case apiPurge:
			s.judgeDenial(c, "purge", func(x *streamConfig) bool { return x.DenyPurge })
		case apiMsgDelete:
			s.judgeDenial(c, "deletion of a message", func(x *streamConfig) bool { return x.DenyDelete })
			s.judgeDeletion(c)
		}
	}
}

// judgeExistence judges an answer that does not know the stream.
func (s *stream) judgeExistence(c *call) bool {
	known := s.exists(span(c.Invoke-semantics.WireSpreads, c.answered)) ||
		c.Invoke >= s.audit && s.exists(span(s.audit, c.answered))
	return s.demand(streamLost, !known, ops(c), "%v is gone, and nothing deleted it.", s)
}

func (s *stream) judgeConfig(c *call) {
	info, _ := answer[streamInfo](c)
	if got := semantics.ParseConfig(info.Config); got != nil && info.led() && c.calm {
		undone := s.cancelled(c.answered) && s.configs.ever(always, func(x *streamConfig) bool {
			return x.Replicas == got.Replicas
		})
		s.demand(configLost, s.configs.ever(c.window(), func(x *streamConfig) bool {
			return x.Essence() == got.Essence() && (x.Replicas == got.Replicas || undone)
		}), ops(c), "%v reports a configuration that is not the last confirmed one.", s)
	}
}

// cancelled reports whether an operator may have cancelled a move by a time. That undoes a scaling too.
func (s *stream) cancelled(by int64) bool {
	return slices.ContainsFunc(s.model.calls, func(c *call) bool {
		return c.From <= by && strings.Contains(c.Key, ".CANCEL_MOVE.") && strings.HasSuffix(c.Key, "."+s.name)
	})
}

// invalid reports whether a call asks for a configuration that no server may accept.
func (c *call) invalid() bool {
	return c.config != nil && (c.config.Invalid() != "" || c.api == apiUpdate && c.config.Name != c.stream)
}

func (s *stream) judgeEdit(c *call) {
	if c.effect != yes {
		return
	}
	if !s.demand(wronglyAccepted, c.config != nil, ops(c), "%v accepted invalid JSON.", s) {
		return
	}
	s.demand(wronglyAccepted, c.config.Invalid() == "", ops(c), "%v accepted %s.", s, c.config.Invalid())
	others := slices.DeleteFunc(slices.Clone(s.configs), func(v version[streamConfig]) bool { return v.by == c })
	s.demand(wronglyAccepted, s.inherits || !others.always(c.window(), func(x *streamConfig) bool {
		return x.Fixes(c.config)
	}), ops(c), "%v accepted a change of a setting that is fixed.", s)
}

// judgeDenial demands that a stream refuses a removal if, and only if, it is configured to.
func (s *stream) judgeDenial(c *call, what string, denies func(*streamConfig) bool) {
	if c.effect == yes {
		s.demand(wronglyAccepted, !s.configs.always(c.window(), denies), ops(c), "%v accepted a %s that it must deny.", s,
			what)
	} else if c.calm && (c.code == errSealed || strings.HasSuffix(c.reason, "not permitted")) {
		s.demand(wrongRefusal, s.configs.ever(c.window(), denies), ops(c), "%v denied a %s that it allows.", s, what)
	}
}

func (s *stream) judgeDeletion(c *call) {
	const errNoSequence = 10043
	notFound := c.code == errNoSequence || c.code == errMsgDelete && strings.Contains(c.reason, "no message found")
	if e := s.named(c); e != nil && c.calm && notFound {
		s.demand(ackedMissing, !e.must(c.window()), ops(e.by, c), "%v did not find sequence %d to delete it.", s, e.seq)
	}
}

// judgeNames demands that the cluster knows the streams that exist, and no others.
func (m *model) judgeNames() {
	for _, c := range m.calls {
		if !c.calm || c.effect != yes {
			continue
		}
		if names, complete := c.listed(); names != nil {
			for _, name := range names {
				m.judgeListed(c, name)
			}
			for _, s := range m.streams {
				if complete && s.account == c.account && !slices.Contains(names, s.name) {
					s.judgeExistence(c)
				}
			}
		}
	}
}

// listed returns the streams that an answer knows of, and whether it must name all.
func (c *call) listed() (names []string, complete bool) {
	q, understood := request[struct {
		Subject string
		Offset  int
	}](c)
	all := understood && q.Subject == "" && q.Offset == 0
	switch c.api {
	case apiInfo:
		return []string{c.stream}, false
	case apiNames:
		a, ok := answer[struct{ Streams []string }](c)
		return append([]string{}, a.Streams...), ok && all
	case apiList:
		a, ok := answer[struct {
			Streams []struct{ Config struct{ Name string } }
			Missing []string
		}](c)
		names = append([]string{}, a.Missing...)
		for _, s := range a.Streams {
			names = append(names, s.Config.Name)
		}
		return names, ok && all
	}
	return nil, false
}

func (m *model) judgeListed(c *call, name string) {
	if before := m.lives(c.account, name, span(0, c.answered)); len(before) > 0 {
		m.demand(streamCameBack, len(m.lives(c.account, name, c.window())) > 0, ops(c),
			"%v exists although it was deleted.", before[len(before)-1])
	} else if slices.ContainsFunc(m.calls, func(o *call) bool { return o.api == apiCreate && o.stream == name }) {
		m.demand(streamCameBack, false, ops(c), "Stream %s exists although its creation was refused.", name)
	}
}

// judgeLiveness demands that a stream answers the last attempts of the audit.
func (s *stream) judgeLiveness() {
	last := map[string]*call{}
	for _, c := range s.calls {
		if c.Invoke >= s.audit && c.calm && !c.interpreted {
			last[c.api] = c
		}
	}
	if c := last[apiInfo]; c != nil {
		info, _ := answer[streamInfo](c)
		s.demand(streamStalled, info.led() || c.code == errNoStream, ops(c),
			"%v has no leader that answers after the faults: %s.", s, c.failure())
		if !info.led() {
			return
		}
	}
	if c := last[apiMsgGet]; c != nil {
		s.demand(streamStalled, !c.stalled(), ops(c), "%v gives no message after the faults: %s.", s, c.failure())
	}
	if c := last[apiPublish]; c != nil && last[apiInfo] != nil && s.configs.always(c.window(), func(x *streamConfig) bool {
		return x.Listens(c.Key) && !x.NoAck
	}) {
		s.demand(streamStalled, !c.stalled(), ops(c), "%v takes no message after the faults: %s.", s, c.failure())
	}
}

// stalled reports whether a call got no answer, or one that says that the stream is out of order.
func (c *call) stalled() bool {
	const sequenceMismatch, offline = 10063, 10118
	return c.answered == forever || slices.Contains([]int{errUnavailable, sequenceMismatch, offline}, c.code) ||
		c.code == errStore && !strings.HasPrefix(c.reason, "maximum")
}

// failure says how a call ended.
func (c *call) failure() string {
	switch {
	case c.code != 0:
		return c.reason
	case c.Err != "":
		return c.Err
	}
	return "no leader"
}
