package monitor

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

// Latencies are counted in bins whose upper bounds grow by a factor of √2, from 0.25 ms to 46 s.
const (
	latencyBins     = 36
	firstLatencyBin = 0.25 // milliseconds
)

// trafficScale is the resolution of one range of the history.
type trafficScale struct {
	step   fsm.Time
	points int
}

var (
	hourScale     = trafficScale{step: 60_000, points: 60}
	dayScale      = trafficScale{step: 15 * 60_000, points: 96}
	trafficScales = map[api.TrafficRange]trafficScale{api.TrafficHour: hourScale, api.TrafficDay: dayScale}
)

// first returns the start of the oldest interval that is in range at the given time.
func (s trafficScale) first(now fsm.Time) fsm.Time {
	return now - now%s.step - fsm.Time(s.points-1)*s.step
}

// TrafficBucket counts the requests of one interval on one node. Unlike percentiles, its latency bins can be summed.
type TrafficBucket struct {
	At           fsm.Time            `json:"at"`
	ClientErrors uint32              `json:"client_errors,omitempty"`
	ServerErrors uint32              `json:"server_errors,omitempty"`
	Latency      [latencyBins]uint32 `json:"latency"`
}

// NodeTraffic is one node's history of a project's requests. Nodes exchange it with each other.
type NodeTraffic struct {
	Since   fsm.Time        `json:"since"`   // when the node started counting
	Buckets []TrafficBucket `json:"buckets"` // only intervals with requests
}

// TrafficHistory keeps the last day of each project's requests to this node in memory. It is safe for concurrent use.
type TrafficHistory struct {
	state    func() *fsm.State
	since    fsm.Time
	projects sync.Map // *projectTraffic by name
}

type projectTraffic struct {
	created   uint64       // the project's CreateIndex; distinguishes it from a deleted project with the same name
	checked   atomic.Int64 // Unix time in seconds when created was last checked against the state
	mu        sync.Mutex
	hour, day []TrafficBucket
}

// NewTrafficHistory returns an empty history.
func NewTrafficHistory(state func() *fsm.State) *TrafficHistory {
	return &TrafficHistory{state: state, since: fsm.Now()}
}

// Record counts a finished request.
func (h *TrafficHistory) Record(project string, status int, latency time.Duration) {
	now, bin := fsm.Now(), 0
	known, _ := h.projects.Load(project)
	p, _ := known.(*projectTraffic)
	// Look up the project at most once per second, because doing so for each request would be too slow.
	if second := int64(now / 1000); p == nil || p.checked.Swap(second) != second {
		if p = h.of(project); p == nil {
			return
		}
	}
	if ms := float64(latency) / float64(time.Millisecond); ms > firstLatencyBin {
		bin = min(int(math.Ceil(2*math.Log2(ms/firstLatencyBin))), latencyBins-1)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, b := range [...]*TrafficBucket{hourScale.current(&p.hour, now), dayScale.current(&p.day, now)} {
		b.Latency[bin]++
		switch status / 100 {
		case 4:
			b.ClientErrors++
		case 5:
			b.ServerErrors++
		}
	}
}

// of returns a project's history, or nil if the project does not exist.
func (h *TrafficHistory) of(project string) *projectTraffic {
	state := h.state()
	current := state.Project(project)
	if current == nil {
		return nil
	}
	if p, ok := h.projects.Load(project); ok && p.(*projectTraffic).created == current.CreateIndex {
		return p.(*projectTraffic)
	}
	h.projects.Range(func(name, p any) bool { // before adding a project, drop deleted ones, so that the map does not grow without bound
		if now := state.Project(name.(string)); now == nil || now.CreateIndex != p.(*projectTraffic).created {
			h.projects.CompareAndDelete(name, p)
		}
		return true
	})
	p, _ := h.projects.LoadOrStore(project, &projectTraffic{created: current.CreateIndex})
	return p.(*projectTraffic)
}

// current returns the bucket for now, adding one if necessary. When it adds a bucket, it drops those that are too old,
// and any that are in the future because the clock was set back.
func (s trafficScale) current(buckets *[]TrafficBucket, now fsm.Time) *TrafficBucket {
	at := now - now%s.step
	for i := len(*buckets) - 1; i >= 0; i-- {
		if (*buckets)[i].At == at {
			return &(*buckets)[i]
		}
	}
	kept := slices.DeleteFunc(*buckets, func(b TrafficBucket) bool { return b.At < s.first(now) || b.At > at+s.step })
	*buckets = append(kept, TrafficBucket{At: at})
	return &(*buckets)[len(kept)]
}

// Report returns this node's history of a project.
func (h *TrafficHistory) Report(project string, r api.TrafficRange) NodeTraffic {
	out := NodeTraffic{Since: h.since}
	if p := h.of(project); p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		if out.Buckets = p.hour; r == api.TrafficDay {
			out.Buckets = p.day
		}
		out.Buckets = slices.Clone(out.Buckets)
	}
	return out
}

// trafficSum is the sum of buckets.
type trafficSum struct {
	api.TrafficPoint
	latency [latencyBins]uint64
}

func (s *trafficSum) add(b TrafficBucket) {
	s.ClientErrors += uint64(b.ClientErrors)
	s.ServerErrors += uint64(b.ServerErrors)
	for i, n := range b.Latency {
		s.latency[i] += uint64(n)
		s.Requests += uint64(n)
	}
}

func (s *trafficSum) point(at fsm.Time) api.TrafficPoint {
	p := s.TrafficPoint
	p.At, p.P50, p.P95, p.P99 = at, s.percentile(.5), s.percentile(.95), s.percentile(.99)
	return p
}

// percentile interpolates within the bin that contains the rank. It returns 0 if there are no requests.
func (s *trafficSum) percentile(q float64) float64 {
	rank := q * float64(s.Requests)
	for i, n := range s.latency {
		if n > 0 && rank <= float64(n) {
			ms := firstLatencyBin * math.Exp2((float64(i-1)+rank/float64(n))/2)
			return math.Round(ms*100) / 100
		}
		rank -= float64(n)
	}
	return 0
}

// SumTraffic sums the nodes' histories of a project that was created at the given time. r must be a valid range.
func SumTraffic(nodes []NodeTraffic, r api.TrafficRange, created, now fsm.Time) api.Traffic {
	scale := trafficScales[r]
	first := scale.first(now)
	out := api.Traffic{Range: r, Step: fsm.Millis(scale.step)}
	sums, total := make([]trafficSum, scale.points), trafficSum{}
	for _, n := range nodes {
		if n.Since > max(first, created) {
			out.CompleteSince = max(out.CompleteSince, n.Since)
		}
		for _, b := range n.Buckets {
			if b.At >= first {
				sums[min(int((b.At-first)/scale.step), scale.points-1)].add(b) // clamp to the last interval, because the node's clock may be ahead
				total.add(b)
			}
		}
	}
	for i := range sums {
		out.Points = append(out.Points, sums[i].point(first+fsm.Time(i)*scale.step))
	}
	out.Total = total.point(first)
	return out
}
