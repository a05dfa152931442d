package firewall

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

const (
	maxDigits = 9   // of a size
	maxVerb   = 64  // bytes of a control line beside its arguments: the verb, blanks, and the end
	maxReason = 256 // bytes of what a client is told

	// nats-server refuses replies that begin with this, which are its own, and tells the client. What
	// follows says why.
	reservedReply = "_R_."
)

// check approves as much of buf[next:w] as it can. It stops at the end of what was read, at a
// message that insert replaces, and behind CONNECT. held says that Read has bytes for the server.
func (c *Conn) check(held bool) (err error) {
	discarded := min(c.discard, c.w-c.next)
	c.next, c.discard = c.next+discarded, c.discard-discarded
	i, loggedIn := c.next, c.rules.Load() != nil
	for c.need = 0; i < c.w && !c.login; {
		if c.skip > 0 {
			n := min(c.skip, c.w-i)
			i, c.skip = i+n, c.skip-n
			if c.order.unfinished != nil && c.skip == 0 {
				c.order.finish(c.permitted())
			}
			continue
		}
		b := c.buf[i:c.w]
		if !loggedIn && b[0] != 'C' && b[0] != 'c' {
			err = errNoLogin
			break
		}
		if n := len(c.last); n > 0 && n <= len(b) && string(b[:n]) == string(c.last) && !c.order.tracking() {
			i, c.skip = i+n, c.payload
			continue
		}
		if line, payload := plainPublish(b); line > 0 && line <= c.limits.Line && !c.order.tracking() {
			c.last, c.payload = append(c.last[:0], b[:line]...), payload
			i, c.skip = i+line, payload
			continue
		}
		var v verdict
		c.ahead = held || i > c.next
		if v, err = c.command(b); err != nil || v.size == 0 {
			break
		}
		c.skip, c.discard = v.skip, v.discard
		if v.insert != nil {
			c.r, c.ok, c.insert, c.next = c.next, i, v.insert, i+v.size
			return nil
		}
		i += v.size
	}
	c.r, c.ok, c.next = c.next, i, i
	return err
}

// plainPublish recognizes the most frequent control line: "PUB subject size", without a reply, and
// neither a request to the server nor an answer. It returns the length of the line and of what
// follows it, or 0 for every other line and for one that is not complete.
func plainPublish(b []byte) (line, payload int) {
	if len(b) < 5 || string(b[:4]) != "PUB " || b[4] == '$' || b[4] == '_' {
		return 0, 0
	}
	i := 4
	for i < len(b) && harmless[b[i]] {
		i++
	}
	if i == 4 || i == len(b) || b[i] != ' ' {
		return 0, 0
	}
	i++
	start := i
	for ; i < len(b) && b[i] >= '0' && b[i] <= '9'; i++ {
		payload = 10*payload + int(b[i]-'0')
	}
	if n := i - start; n == 0 || n > maxDigits || len(b)-i < 2 || b[i] != '\r' || b[i+1] != '\n' {
		return 0, 0
	}
	return i + 2, payload + 2
}

// harmless are the bytes of a subject that cannot make it anything but literal.
var harmless = func() (table [256]bool) {
	for c := range table {
		table[c] = c > ' ' && c != '*' && c != '>' && c != 0x7f
	}
	return table
}()

// literal reports whether a message can have the subject. nats-server delivers a message to
// "orders.*" like any other. But JetStream takes its subject for a pattern when it rolls up, so one
// such message deletes all others.
func literal(subject []byte) bool {
	for i, c := range subject {
		if harmless[c] {
			continue
		}
		token := (i == 0 || subject[i-1] == '.') && (i+1 == len(subject) || subject[i+1] == '.')
		if token || c != '*' && c != '>' {
			return false
		}
	}
	return true
}

// verdict is what happens to a command. Its zero value means that more of it has to be read.
type verdict struct {
	size    int    // bytes of the command that were looked at
	skip    int    // bytes behind them that pass unchecked: a payload
	discard int    // bytes behind them that nats-server does not get; needs insert
	insert  []byte // what nats-server gets instead of the first size bytes; nil for the bytes themselves
}

// command decides about the command at the beginning of b. Like nats-server it takes verbs in any
// case, tabs for spaces, and a line that ends without a carriage return. It refuses a carriage return
// among the arguments: how nats-server reads that depends on where the packets end.
func (c *Conn) command(b []byte) (verdict, error) {
	limit := c.limits.Line
	if c.rules.Load() == nil {
		limit += c.limits.Token
	}
	size := bytes.IndexByte(b[:min(len(b), limit+maxVerb)], '\n') + 1
	if size == 0 {
		return verdict{}, c.incomplete(b, limit+maxVerb)
	}
	verb, args := cutVerb(b[:size-1])
	if len(args) > limit {
		return verdict{}, c.lineTooLongError()
	}
	switch verb {
	case "PUB ":
		return c.publish(b, args, size, 1)
	case "HPUB ":
		return c.publish(b, args, size, 2)
	case "SUB ":
		return c.subscribe(args, size)
	}
	return verdict{size: size}, c.other(verb, args)
}

// other checks a command that passes unchanged.
func (c *Conn) other(verb string, args []byte) error {
	switch verb {
	case "":
		return errOperation
	case "UNSUB ":
		if n := splitArgs(args, new([4][]byte)); n != 1 && n != 2 {
			return errArguments
		}
	case "CONNECT", "INFO":
		if len(args) == 0 || bytes.IndexByte(args, '\r') >= 0 { // without any, nats-server takes the next line
			return errArguments
		}
		if verb == "CONNECT" && c.rules.Load() != nil { // a second user would have the subscriptions of the first
			return errSecondLogin
		}
		c.login = verb == "CONNECT"
	}
	return nil
}

// incomplete is nil as long as the end of a line may still come within the limit.
func (c *Conn) incomplete(b []byte, limit int) error {
	if len(b) >= limit {
		return c.lineTooLongError()
	}
	if len(b) > maxBuffer/2 {
		c.need = limit
	}
	return nil
}

// message is what a client publishes.
type message struct {
	subject, reply   []byte
	headers, payload []byte // payload is nil for a subject where it does not matter
	empty            bool   // there is no payload
	serverChecksID   bool   // the firewall leaves Nats-Expected-Last-Msg-Id to the server
}

// publish checks "subject [reply] size", or "subject [reply] header-size size" if sizes is 2. The
// control line is b[:line].
func (c *Conn) publish(b, args []byte, line, sizes int) (verdict, error) {
	var field [4][]byte
	n := splitArgs(args, &field)
	if n != 1+sizes && n != 2+sizes {
		return verdict{}, errArguments
	}
	headers, total := 0, parseSize(field[n-1])
	if sizes == 2 {
		headers = parseSize(field[n-2])
	}
	if headers < 0 || total < headers {
		return verdict{}, errSize
	}
	rules, m, translated := c.permitted(), message{subject: field[0], empty: total == headers}, false
	if n > 1+sizes {
		m.reply, translated = rules.own(field[1])
	}
	if c.toItself(m.subject) {
		m.subject, translated = rules.own(m.subject)
	}
	inspected := headers
	if rules.inspectsPayload(m) {
		inspected = total
	}
	v := verdict{size: line, skip: total + len("\r\n")}
	if inspected > maxInspected {
		v.insert = controlLine(m.subject, []byte(reservedReply+tooLarge), field[n-sizes:n]...)
		return v, nil
	}
	if c.need = line + inspected; c.need > len(b) {
		return verdict{}, nil
	}
	c.need = 0
	m.headers, m.payload = b[line:line+headers], b[line+headers:line+inspected]
	m.serverChecksID = !c.workarounds.On(workaround.ExpectedID)
	// The expected message, or the reply's SUB, may precede it.
	if c.ahead && (rules.expectsID(m) || rules.isListRequest(m)) {
		return verdict{}, nil
	}
	rewritten, why := c.rewrite(rules, &m)
	if why == "" && rules.isListRequest(m) {
		return c.divertListRequest(rules, m, line+v.skip, len(b)), nil
	}
	if why == "" {
		switch admission, err := c.order.admit(rules, m, c.ahead, line+v.skip <= len(b)); admission {
		case admitted:
		case deferred:
			return verdict{}, nil
		case answered:
			if err != nil { // the node is starting or stopping
				c.Drop() // the client fails its pending publishes and reconnects; after an -ERR it would give up
			}
			return verdict{size: line, discard: v.skip, insert: []byte(noCommand)}, nil
		}
	}
	if rewritten {
		v = verdict{size: line + inspected, skip: v.skip - inspected, insert: slices.Concat(m.headers, m.payload)}
		field[n-1] = strconv.AppendInt(nil, int64(total-inspected+len(v.insert)), 10)
		if sizes == 2 {
			field[n-2] = strconv.AppendInt(nil, int64(len(m.headers)), 10)
		}
		translated = true
	}
	if why != "" {
		m.reply, translated = []byte(reservedReply+why[:min(len(why), maxReason)]), true
	}
	if why == "" {
		c.uploads.add(m, total)
	}
	if translated {
		v.insert = append(controlLine(m.subject, m.reply, field[n-sizes:n]...), v.insert...)
	}
	return v, nil
}

func (r *Rules) inspectsPayload(m message) bool {
	if !bytes.HasPrefix(m.subject, jetStream) {
		return false
	}
	checksFilter := r.purgesObjects(m.subject) || r.inspectsUnreadable(m.subject) || r.readsBySubject(string(m.subject))
	return checksFilter || namesSubjects(m.subject) || r.isListRequest(m)
}

// rewrite translates the headers and the payload of a message, and says why the result is refused.
func (c *Conn) rewrite(rules *Rules, m *message) (changed bool, why string) {
	if rules.expectsID(*m) {
		c.workarounds.Count(workaround.ExpectedID)
		headers, err := c.expectSequence(rules.Streams, *m)
		if err != nil {
			return false, unavailable + string(m.subject)
		}
		m.headers, changed = headers, true
	}
	if !m.serverChecksID {
		c.rememberID(m.headers)
	}
	if headers := rules.ownSchedule(*m); headers != nil {
		m.headers, changed = headers, true
	}
	if payload := rules.ownDelivery(*m); payload != nil {
		m.payload, changed = payload, true
	}
	return changed, rules.refusal(*m)
}
