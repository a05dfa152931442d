package faults

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
)

// Settings of the datagrams that measure a link.
const (
	// chanceDatagrams shows a chance. With one peer the smallest accepted share is more than three
	// standard deviations below the expected 5%; with two peers, more than five.
	chanceDatagrams = 1000
	// A smaller chance takes more datagrams, so that chanceHits of them are hit, up to maxDatagrams.
	chanceHits     = 50
	maxDatagrams   = 10_000
	chanceBytes    = 100
	delayDatagrams = 20
	// rateFor is how long the datagrams occupy a link of a limited rate.
	rateFor          = 100 * time.Millisecond
	rateBytes        = 1000
	rateWithHeaders  = rateBytes + 28
	minRateDatagrams = 6
	maxRateDatagrams = 500
	// maxBacklog is how long a datagram may wait on such a link, with a reserve: see agent.Impairment.
	maxBacklog = 500 * time.Millisecond

	// A measured share may differ from the expected one by chanceTolerance of itself. A rate may be
	// higher by rateTolerance.
	chanceTolerance = 0.5
	rateTolerance   = 0.3
	// earlyTolerance is for the precision of the clocks, lateTolerance for a loaded machine.
	earlyTolerance = 2 * time.Millisecond
	lateTolerance  = 500 * time.Millisecond
	// quietFor ends the wait for missing datagrams, and collectBound bounds it.
	quietFor     = 250 * time.Millisecond
	collectBound = 5 * time.Second
)

// udpResult is what became of the datagrams over the links of one end, all links together.
type udpResult struct {
	sent, received, duplicated, corrupted, reordered float64
	minMS, medianMS, maxMS                           float64 // time on the way
	bytes, firstMS, lastMS                           float64
	links                                            int // that delivered something
}

func (u *udpResult) add(sent int, r agent.CollectUDPResult) {
	u.sent += float64(sent)
	u.received += float64(r.Received)
	u.duplicated += float64(r.Duplicated)
	u.corrupted += float64(r.Corrupted)
	u.reordered += float64(r.Reordered)
	u.bytes += float64(r.Bytes)
	if r.Received == 0 {
		return
	}
	if u.links == 0 {
		u.minMS, u.firstMS = r.MinMS, r.FirstMS
	}
	u.minMS, u.firstMS = min(u.minMS, r.MinMS), min(u.firstMS, r.FirstMS)
	u.medianMS, u.maxMS, u.lastMS = max(u.medianMS, r.MedianMS), max(u.maxMS, r.MaxMS), max(u.lastMS, r.LastMS)
	u.links++
}

// measureLinks sends numbered datagrams over each impaired link.
func (f *networkFault) measureLinks(ctx context.Context, _ cluster.Cluster, ends []end) ([]finding, error) {
	judge := func(m measurement) finding { return m.judgeImpaired(f.params.Impairment) }
	return f.betweenReadings(ctx, ends, judge, func(i int, m *measurement) (err error) {
		links := ends[i].links
		if f.ownPort {
			links = []link{ends[i].loop()}
		}
		m.udp, err = sendOver(ctx, links, f.params.Impairment)
		return err
	})
}

var listeners atomic.Uint64

// sendOver sends datagrams over all links at once and adds up the results.
func sendOver(ctx context.Context, links []link, i agent.Impairment) (udpResult, error) {
	results := make([]agent.CollectUDPResult, len(links))
	sent := make([]int, len(links))
	err := await.Each(len(links), func(n int) (err error) {
		sent[n], results[n], err = links[n].send(ctx, i)
		return err
	})
	var all udpResult
	for n := range links {
		all.add(sent[n], results[n])
	}
	return all, err
}

// datagrams returns how many datagrams of how many bytes show an impairment.
func datagrams(i agent.Impairment) (count, size int) {
	switch {
	case i.RateKbit > 0:
		n := int(rateFor.Seconds() * float64(i.RateKbit) * 1000 / (8 * rateWithHeaders))
		return min(max(n, minRateDatagrams), maxRateDatagrams), rateBytes
	case i.Loss+i.Duplicate+i.Corrupt+i.Reorder > 0:
		n := chanceHits * 1000 / max(i.Loss, i.Duplicate, i.Corrupt, i.Reorder)
		return min(max(n, chanceDatagrams), maxDatagrams), chanceBytes
	default:
		return delayDatagrams, chanceBytes
	}
}

// send sends datagrams over one link and collects them at the other end.
func (l link) send(ctx context.Context, i agent.Impairment) (sent int, got agent.CollectUDPResult, err error) {
	id := fmt.Sprintf("%s>%s#%d", l.from.id, l.to.id, listeners.Add(1))
	listener, err := agent.ListenUDP.Call(ctx, l.to.agent, agent.ListenUDPParams{ID: id})
	if err != nil {
		return 0, got, nodeError(l.to.id, "listen for datagrams on", err)
	}
	count, size := datagrams(i)
	address := net.JoinHostPort(l.to.addr, strconv.Itoa(listener.Port))
	send := agent.SendUDPParams{Address: address, Count: count, Bytes: size}
	if l.kind == cluster.LinkClient {
		send.FromPort = clientPort
	}
	s, sendErr := agent.SendUDP.Call(ctx, l.from.agent, send)
	late := agent.Duration(i.DelayMS + i.JitterMS)
	if i.RateKbit > 0 {
		late += maxBacklog
	}
	got, err = agent.CollectUDP.Call(ctx, l.to.agent, agent.CollectUDPParams{
		ID: id, Want: count, QuietMS: agent.MS(quietFor + late), BoundMS: agent.MS(collectBound + late),
	})
	return s.Sent, got, errors.Join(nodeError(l.from.id, "send datagrams from", sendErr),
		nodeError(l.to.id, "collect datagrams on", err))
}

// shows reports whether the datagrams suffered the impairment, and describes what became of them.
func (u udpResult) shows(i agent.Impairment) (bool, string) {
	if u.sent == 0 || u.received == 0 {
		return false, "no datagram arrived"
	}
	ok := true
	var words []string
	say := func(met bool, format string, args ...any) {
		ok = ok && met
		words = append(words, fmt.Sprintf(format, args...))
	}
	fits := func(got float64, permille int) bool {
		want := float64(permille) / 1000
		return got >= want*(1-chanceTolerance) && got <= want*(1+chanceTolerance)
	}
	if i.Loss > 0 {
		got := u.lost() / u.sent
		say(fits(got, i.Loss), "%.1f%% lost, expected %.1f%%", 100*got, float64(i.Loss)/10)
	}
	if i.Duplicate > 0 {
		got := u.duplicated / u.received
		say(fits(got, i.Duplicate), "%.1f%% duplicated, expected %.1f%%", 100*got, float64(i.Duplicate)/10)
	}
	if i.Corrupt > 0 { // a datagram with a corrupt header is lost
		got := u.corrupted / u.sent
		say(fits(got, i.Corrupt), "%.1f%% corrupted, expected %.1f%%", 100*got, float64(i.Corrupt)/10)
	}
	if i.Reorder > 0 { // one that overtakes makes all that it overtook late
		got := u.reordered / u.received
		say(got >= float64(i.Reorder)/1000*(1-chanceTolerance), "%.1f%% overtaken, by %.1f%%", 100*got, float64(i.Reorder)/10)
	}
	if i.DelayMS > 0 {
		least := u.minMS
		if i.Reorder > 0 {
			least = u.maxMS // the overtaking ones are not delayed
		}
		early := agent.MS(earlyTolerance)
		say(least >= i.DelayMS-i.JitterMS-early && u.maxMS >= i.DelayMS-early &&
			u.medianMS <= i.DelayMS+i.JitterMS+agent.MS(lateTolerance),
			"%.1f to %.1f ms late, expected %v +- %v", u.minMS, u.maxMS, i.DelayMS, i.JitterMS)
	}
	if i.RateKbit > 0 {
		say(u.kbit() > 0 && u.kbit() <= float64(i.RateKbit)*(1+rateTolerance), "%.0f kbit/s, limit %d", u.kbit(), i.RateKbit)
	}
	return ok, strings.Join(words, ", ")
}

// kbit returns the rate of all links together in kbit/s, or 0 if it is not known.
func (u udpResult) kbit() float64 {
	if u.lastMS <= u.firstMS {
		return 0
	}
	return u.bytes * 8 / (u.lastMS - u.firstMS)
}

func (u udpResult) lost() float64 { return max(0, u.sent-u.received-u.corrupted) }

func (u udpResult) figures() map[string]float64 {
	return map[string]float64{
		"sent": u.sent, "received": u.received, "duplicated": u.duplicated, "corrupted": u.corrupted,
		"reordered": u.reordered,
		"lost":      u.lost(), "delay_min_ms": u.minMS, "delay_median_ms": u.medianMS, "delay_max_ms": u.maxMS,
		"kbit": u.kbit(),
	}
}

// judgeImpaired judges an end by what became of its datagrams. A link that still shows the
// impairment is not healed, even without rules.
func (m measurement) judgeImpaired(i agent.Impairment) finding {
	shows, words := m.udp.shows(i)
	f := m.judge(shows && m.after.SeenOut > m.before.SeenOut, shows || m.udp.received == 0)
	maps.Copy(f.figures, m.udp.figures())
	for k, v := range map[string]uint64{
		"agent_delayed": m.after.Delayed, "agent_duplicated": m.after.Duplicated, "agent_corrupted": m.after.Corrupted,
		"agent_reordered": m.after.Reordered, "agent_overrun": m.after.Overrun, "agent_overflow": m.after.Overflow,
		"seen_out": m.after.SeenOut,
	} {
		f.figures[k] = float64(v)
	}
	f.detail = fmt.Sprintf("rules active: %v (%s); of %.0f datagrams: %s", m.present(), m.after.Via, m.udp.sent, words)
	return f
}

// linkTries is how often a link without rules may look impaired: a busy machine delays
// everything.
const linkTries = 4

// maxOpenLinks is how many links without rules are measured. A large topology has hundreds.
const maxOpenLinks = 12

// measureOpenLinks measures the links without rules. One look at which they are not impaired is
// enough.
func (f *networkFault) measureOpenLinks(ctx context.Context, c cluster.Cluster, exclude []cluster.NodeID) (Observation,
	bool, error) {
	links, err := f.openLinks(c, exclude)
	if f.ownPort {
		links, err = loops(f.others(c, exclude))
	}
	if err != nil || len(links) == 0 {
		return Observation{}, false, err
	}
	links = links[:min(len(links), maxOpenLinks)]
	var o Observation
	for try := 1; try == 1 || o.InForce && try <= linkTries; try++ {
		got, err := sendOver(ctx, links, f.params.Impairment)
		if err != nil {
			return Observation{}, false, err
		}
		shows, words := got.shows(f.params.Impairment)
		o = Observation{InForce: shows || got.received == 0, Detail: "over other links: " + words, Figures: got.figures()}
		o.Figures["looks"] = float64(try)
	}
	return o, true, nil
}

func loops(nodes []cluster.Node) (links []link, _ error) {
	for _, n := range nodes {
		p, err := newPeer(n)
		if err != nil {
			return nil, err
		}
		links = append(links, p.loop())
	}
	return links, nil
}
