package harness

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// RegisterClients create, update, delete and read the same few projects through all nodes, and record every response.
type RegisterClients struct {
	c     *Cluster
	name  string // prefix of their project names and idempotency keys
	began time.Time
	quit  chan struct{}
	wg    sync.WaitGroup

	mu       sync.Mutex
	history  []porcupine.Operation
	rest     int            // history length at which they pause
	answered map[string]int // by kind and outcome
	wrong    []string       // responses that violate the API's guarantees
}

// registerClient is one of the RegisterClients.
type registerClient struct {
	*RegisterClients
	number int
	web    *http.Client
	dice   *rand.Rand
	asked  int
	seen   uint64 // log index of its latest write
	since  int64  // when that write was sent
}

const (
	projectsAtATime = 4
	projectLife     = 200 // operations before switching to new projects, because long histories are slow to check
)

// StartRegisterClients starts clients whose random choices depend on the seed.
func StartRegisterClients(t *testing.T, c *Cluster, clients int, seed uint64) *RegisterClients {
	t.Helper()
	all := &RegisterClients{c: c, name: fmt.Sprintf("r%x", seed>>40), began: time.Now(), quit: make(chan struct{}), rest: math.MaxInt, answered: map[string]int{}}
	for i := range clients {
		one := &registerClient{RegisterClients: all, number: i, dice: rand.New(rand.NewPCG(seed, uint64(1+i))),
			web: &http.Client{Timeout: time.Second, Transport: &http.Transport{TLSClientConfig: c.TLS}}}
		all.wg.Go(one.run)
	}
	t.Cleanup(all.stop)
	return all
}

func (a *RegisterClients) stop() {
	select {
	case <-a.quit:
	default:
		close(a.quit)
	}
	a.wg.Wait()
}

func (a *RegisterClients) stopped() bool {
	select {
	case <-a.quit:
		return true
	default:
		return false
	}
}

func (r *registerClient) run() {
	defer r.web.CloseIdleConnections()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-r.quit:
			return
		case <-tick.C:
			r.next()
		}
	}
}

// next runs one operation, unless the clients are paused. Half of the operations are reads.
func (r *registerClient) next() {
	r.mu.Lock()
	generation, rests := len(r.history)/projectLife, len(r.history) >= r.rest
	r.mu.Unlock()
	if rests {
		return
	}
	r.asked++
	in := RegisterCall{Project: fmt.Sprintf("%s-%d-%d", r.name, generation, r.dice.IntN(projectsAtATime)), Value: fmt.Sprintf("%d.%d", r.number, r.asked)}
	switch at := r.dice.IntN(12); {
	case at < 2:
		in.Kind = "create"
	case at < 5:
		in.Kind = "set"
	case at < 6:
		in.Kind = "delete"
	default:
		in.Kind, in.Value = "read", ""
		r.read(in)
		return
	}
	r.write(in)
}

func (a *RegisterClients) now() int64 { return int64(time.Since(a.began)) }

// write retries a write through different nodes, with the same idempotency key, until its outcome is known. One write
// in four gives up instead.
func (r *registerClient) write(in RegisterCall) {
	key, call := fmt.Sprintf("%s-%d-%d", r.name, r.number, r.asked), r.now()
	impatient := r.dice.IntN(4) == 0
	for {
		out := r.ask(in, key, "")
		if out.End != WasUnknown {
			r.seen, r.since = out.Index, call
			r.remember(in, out, call, r.now())
			return
		}
		if impatient || r.stopped() {
			r.remember(in, out, call, math.MaxInt64)
			return
		}
	}
}

// read does either a consistent read or one that reflects at least the client's latest write. The latter may return any
// state since that write was sent.
func (r *registerClient) read(in RegisterCall) {
	call, query := r.now(), "?consistent=true"
	if r.seen > 0 && r.dice.IntN(2) == 0 {
		call, query = r.since, ""
	}
	if out := r.ask(in, "", query); out.End != WasUnknown {
		r.remember(in, out, call, r.now())
	}
}

func (r *registerClient) remember(in RegisterCall, out RegisterResponse, call, end int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history = append(r.history, porcupine.Operation{ClientId: r.number, Input: in, Output: out, Call: call, Return: end})
	r.answered[in.Kind+" "+out.End]++
}

// ask sends one request to one node.
func (r *registerClient) ask(in RegisterCall, key, query string) RegisterResponse {
	method, path, body := http.MethodGet, "/api/projects/"+in.Project+query, ""
	switch in.Kind {
	case "create":
		method, path, body = http.MethodPost, "/api/projects", fmt.Sprintf(`{"name":%q,"metadata":{"value":%q}}`, in.Project, in.Value)
	case "set":
		method, body = http.MethodPatch, fmt.Sprintf(`{"metadata":{"value":%q}}`, in.Value)
	case "delete":
		method = http.MethodDelete
	}
	n := r.c.Nodes[r.dice.IntN(len(r.c.Nodes))]
	header := http.Header{}
	if key != "" {
		header.Set(api.HeaderKey, key)
	} else if query == "" {
		header.Set(api.HeaderMinIndex, strconv.FormatUint(r.seen, 10))
	}
	a, err := r.c.Send(r.web, n, method, path, header, body)
	if err != nil || a.Status >= http.StatusInternalServerError {
		return RegisterResponse{End: WasUnknown}
	}
	out, err := outcomeOf(in, a)
	if err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.wrong = append(r.wrong, fmt.Sprintf("node %s answers %+v: %v", n.Name, in, err))
	}
	return out
}

// outcomeOf interprets a response that is not a node-level error.
func outcomeOf(in RegisterCall, a Response) (out RegisterResponse, err error) {
	if out.Index, err = strconv.ParseUint(a.Header.Get(api.HeaderIndex), 10, 64); err != nil {
		return RegisterResponse{End: WasUnknown}, fmt.Errorf("%d %s without an index", a.Status, a.Body)
	}
	switch {
	case a.Status < http.StatusMultipleChoices:
		out.End = WasDone
	case a.Code == errs.Exists && in.Kind == "create":
		out.End = WasThere
	case a.Code == errs.NotFound && strings.Contains(string(a.Body), "was deleted by another request after this update"): // an earlier attempt succeeded
		out.End = WasDone
	case a.Code == errs.NotFound && in.Kind != "create":
		out.End = WasMissing
	default:
		return RegisterResponse{End: WasUnknown}, fmt.Errorf("%d %s", a.Status, a.Body)
	}
	if in.Kind == "read" && out.End == WasDone {
		var p fsm.Project
		err = json.Unmarshal(a.Body, &p)
		out.Value = p.Metadata["value"]
	}
	return out, err
}

// answers counts the operations that got a response.
func (a *RegisterClients) answers() (n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, o := range a.history {
		if o.Output.(RegisterResponse).End != WasUnknown {
			n++
		}
	}
	return n
}

// AwaitResponses waits until the given number of additional operations get a response.
func (a *RegisterClients) AwaitResponses(t testing.TB, more int) {
	t.Helper()
	before := a.answers()
	Await(t, "clients are answered", 30*time.Second, func() error {
		if now := a.answers(); now < before+more {
			return fmt.Errorf("%d were, of %d", now-before, more)
		}
		return nil
	})
}

// Check stops the clients and fails the test if their responses violate the API's guarantees.
func (a *RegisterClients) Check(t *testing.T) {
	t.Helper()
	a.stop()
	for i, w := range a.wrong {
		if i < 10 {
			t.Error(w)
		}
	}
	for _, kind := range []string{"create done", "create exists", "set done", "set missing", "delete done", "read done", "read missing"} {
		if a.answered[kind] == 0 {
			t.Errorf("no operation was a %s", kind)
		}
	}
	began := time.Now()
	checkLinearizable(t, a.history)
	t.Logf("%d operations %v, checked in %s", len(a.history), a.answered, time.Since(began).Round(time.Millisecond))
}
