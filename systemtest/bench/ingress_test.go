//go:build bench

package bench

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

const (
	benchProxy = "KONTIKI_BENCH_PROXY" // run as a bare reverse proxy for this backend URL
	benchFiles = "KONTIKI_BENCH_FILES" // run as a bare file server for this directory
	benchPage  = "KONTIKI_BENCH_PAGE"  // serve this file from memory
	benchPin   = "KONTIKI_BENCH_PIN"   // with benchProxy: the Kontiki-Release header to send
	benchChain = "KONTIKI_BENCH_CHAIN" // serve TLS with this certificate file
	benchKey   = "KONTIKI_BENCH_KEY"   // with benchChain: the key file

	ingressClients = 32
	ingressRounds  = 10 // per server, interleaved so that background load affects both equally
	ingressRound   = time.Second
	ingressTarget  = 0.9 // of the bare server's rate
	webRounds      = 7   // default number of wrk rounds per server
)

// If one of these variables is set, the binary runs as a bare server instead of running tests.
func init() {
	var handler http.Handler
	switch {
	case os.Getenv(benchProxy) != "":
		handler = bareProxy(os.Getenv(benchProxy), os.Getenv(benchPin))
	case os.Getenv(benchFiles) != "":
		handler = http.FileServer(http.Dir(os.Getenv(benchFiles)))
	case os.Getenv(benchPage) != "":
		handler = barePage(os.Getenv(benchPage))
	default:
		return
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err == nil {
		fmt.Println(l.Addr())
		if chain := os.Getenv(benchChain); chain != "" {
			s := http.Server{Handler: handler, ErrorLog: log.New(io.Discard, "", 0)} // wrk disconnects during handshakes
			err = s.ServeTLS(l, chain, os.Getenv(benchKey))
		} else {
			err = http.Serve(l, handler)
		}
	}
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

// bareProxy is httputil.ReverseProxy as in its documentation, with a transport that keeps more idle connections than the
// default two.
func bareProxy(to, pin string) http.Handler {
	target, err := url.Parse(to)
	if err != nil {
		panic(err) // the test supplies the URL
	}
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(target)
			r.SetXForwarded()
			if pin != "" {
				r.Out.Header.Set("Kontiki-Release", pin)
			}
		},
		Transport: &http.Transport{DisableCompression: true, MaxIdleConns: 512, MaxIdleConnsPerHost: 64},
	}
}

// bareProcess starts a bare server and returns its address and process ID.
func bareProcess(t *testing.T, env ...string) (address string, pid int) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self)
	cmd.Env, cmd.Stderr = append(os.Environ(), env...), os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.StdoutPipe()
	if err := errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have exited
		_ = cmd.Wait()
	})
	address, err = bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(address), cmd.Process.Pid
}

// server is one of two servers that are compared.
type server struct {
	address, host string
	pids          []int // processes whose CPU time is counted
	rounds        []float64
	slowest       times // p99 of each round
	latency       times
	answers       int   // responses counted by wrk, which reports no individual latencies
	halves        times // p50 of each wrk round
	cpu           time.Duration
}

// round runs one round of measurement. Each client has one connection and sends requests back to back.
func (s *server) round(t *testing.T, want string) {
	t.Helper()
	var wg sync.WaitGroup
	var mu sync.Mutex
	before, began, n := s.used(t), time.Now(), 0
	for range ingressClients {
		wg.Go(func() {
			took, err := s.client(began.Add(ingressRound), want)
			if err != nil {
				t.Errorf("%s: %v", s.address, err)
			}
			mu.Lock()
			defer mu.Unlock()
			s.latency, n = append(s.latency, took...), n+len(took)
		})
	}
	wg.Wait()
	s.rounds = append(s.rounds, float64(n)/time.Since(began).Seconds())
	s.slowest = append(s.slowest, quantile(s.latency[len(s.latency)-n:], 0.99))
	s.cpu += s.used(t) - before
}

// client sends requests until the deadline and returns their latencies. It uses little CPU itself.
func (s *server) client(until time.Time, want string) (took times, err error) {
	conn, err := net.Dial("tcp", s.address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	r := bufio.NewReader(conn)
	request := []byte("GET / HTTP/1.1\r\nHost: " + s.host + "\r\nUser-Agent: bench\r\nAccept: */*\r\n\r\n")
	for time.Now().Before(until) {
		began := time.Now()
		if _, err := conn.Write(request); err != nil {
			return took, err
		}
		res, err := http.ReadResponse(r, nil)
		if err != nil {
			return took, err
		}
		body, err := io.ReadAll(res.Body)
		if err != nil || res.StatusCode != http.StatusOK || string(body) != want {
			return took, fmt.Errorf("answered %s: %.100q, %w", res.Status, body, err)
		}
		took = append(took, time.Since(began))
	}
	return took, nil
}

// used returns the total CPU time of the processes.
func (s *server) used(t *testing.T) (sum time.Duration) {
	t.Helper()
	for _, pid := range s.pids {
		sum += cpuTime(t, pid)
	}
	return sum
}

// rate and p99 use the median round. A p99 over all rounds would be dominated by a single busy second on the machine.
func (s *server) rate() float64 {
	slices.Sort(s.rounds)
	return s.rounds[len(s.rounds)/2]
}

func (s *server) p99() time.Duration { return quantile(s.slowest, 0.5) }

// quantile is like times.p, with finer rounding.
func quantile(of times, share float64) time.Duration {
	sorted := slices.Sorted(slices.Values(of))
	return sorted[int(share*float64(len(sorted)-1))].Round(10 * time.Microsecond)
}

func (s *server) each() time.Duration {
	return (s.cpu / time.Duration(len(s.latency))).Round(time.Microsecond)
}

// compare measures both servers in turn, prints a row and checks the targets.
func compare(t *testing.T, what, want string, ours, bare *server) {
	t.Helper()
	for i := range ingressRounds + 1 {
		for _, s := range []*server{ours, bare} {
			if s.round(t, want); i == 0 { // the first round warms up connections and caches
				s.rounds, s.slowest, s.latency, s.cpu = nil, nil, nil, 0
			}
		}
	}
	row(what, fmt.Sprintf("%.0f", ours.rate()), fmt.Sprintf("%.0f", bare.rate()), fmt.Sprintf("%.2fx", ours.rate()/bare.rate()),
		ours.p99(), bare.p99(), fmt.Sprintf("%.2fx", float64(ours.p99())/float64(bare.p99())),
		ours.each(), bare.each())
	if least := ingressTarget * bare.rate(); ours.rate() < least {
		t.Errorf("%s: %.0f/s, the target is %.0f/s", what, ours.rate(), least)
	}
	atMost(t, what+": p99", ours.p99(), time.Duration(float64(bare.p99())/ingressTarget))
}

func TestBenchIngress(t *testing.T) {
	plain, docker := harness.StartCluster(t, 1, harness.Options{}), harness.StartCluster(t, 1, harness.Options{Engines: []string{""}})
	first := benchDeploy(t, plain.Client(t), "site", "v1")
	second := benchDeploy(t, docker.Client(t), "site", "v1")
	app := docker.AwaitStatus(t, docker.DeployImage(t, "app", harness.AppImage(t, "v1"), api.Spec{Port: new(8080), Health: harness.QuickHealthCheck()}), fsm.StatusActive)
	var endpoint string
	if d, err := docker.Client(t).Deployment(t.Context(), second); err != nil || len(d.Instances) != 1 {
		t.Fatal(err, d.Instances)
	} else {
		endpoint = d.Instances[0].Endpoint
	}

	header(fmt.Sprintf("Ingress against httputil.ReverseProxy with the same backend, %d clients, load %s; targets 0.90x, p99 1.11x", ingressClients, load()),
		"", "kontiki/s", "bare/s", "ratio", "p99", "bare p99", "ratio", "CPU each", "bare CPU")
	node := func(c *harness.Cluster, project string) *server {
		return &server{address: c.Nodes[0].IngressAddr, host: harness.Host(project), pids: []int{c.Nodes[0].Cmd.Process.Pid}}
	}
	bare := func(env ...string) *server {
		address, pid := bareProcess(t, env...)
		return &server{address: address, host: "x", pids: []int{pid}}
	}
	files, _ := bareProcess(t, benchFiles+"="+filepath.Join(plain.Nodes[0].Data("static", "site", "releases"), first))
	compare(t, "site, embedded", "v1", node(plain, "site"), bare(benchProxy+"=http://"+files))
	compare(t, "site, Docker", "v1", node(docker, "site"), bare(benchProxy+"="+endpoint, benchPin+"="+second))
	compare(t, "container", "v1", node(docker, "app"), bare(benchProxy+"="+app.Instances[0].Endpoint))
}
