//go:build bench

package bench

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/internal/certs/acmetest"
	"kontiki/systemtest/harness"
)

// barePage sends one page from memory, and does nothing else.
func barePage(file string) http.Handler {
	page, err := os.ReadFile(file)
	if err != nil {
		panic(err) // the test created the file
	}
	length := strconv.Itoa(len(page))
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("Content-Length", length)
		_, _ = w.Write(page)
	})
}

// pair is a certificate with its key, in PEM and in files.
type pair struct{ chain, key, chainFile, keyFile string }

func certificateFor(t *testing.T, host string) pair {
	t.Helper()
	chain, key := acmetest.SelfSigned(t, 24*time.Hour, host)
	dir := harness.RunDir(t)
	p := pair{chain, key, filepath.Join(dir, "chain.pem"), filepath.Join(dir, "key.pem")}
	if err := errors.Join(os.WriteFile(p.chainFile, []byte(chain), 0o600), os.WriteFile(p.keyFile, []byte(key), 0o600)); err != nil {
		t.Fatal(err)
	}
	return p
}

// startNginx starts nginx with the given http block, in which ADDRESS is replaced by the listen address. It returns
// that address and the process IDs. Files are compressed for clients that accept it.
func startNginx(t *testing.T, lines string) (address string, pids []int) {
	t.Helper()
	program := os.Getenv("KONTIKI_NGINX")
	if program == "" {
		t.Fatal("this benchmark needs nginx: eval \"$(scripts/setup web)\"")
	}
	address = acmetest.Address(t)
	dir := harness.RunDir(t)
	conf := filepath.Join(dir, "nginx.conf")
	text := fmt.Sprintf(`daemon off;
worker_processes auto;
pid %[1]s/nginx.pid;
error_log %[1]s/error.log;
events { worker_connections 1024; }
http {
	types { text/plain txt; }
	access_log off;
	sendfile on;
	tcp_nopush on;
	keepalive_requests 1000000;
	open_file_cache max=1000;
	gzip on;
	gzip_types text/plain;
	client_body_temp_path %[1]s/body; proxy_temp_path %[1]s/proxy; fastcgi_temp_path %[1]s/fastcgi;
	uwsgi_temp_path %[1]s/uwsgi; scgi_temp_path %[1]s/scgi;
	%[2]s
}
`, dir, strings.ReplaceAll(lines, "ADDRESS", address))
	if os.Getuid() == 0 {
		text = "user root;\n" + text // only root can read the test directory
	}
	if err := os.WriteFile(conf, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, "-e", filepath.Join(dir, "error.log"), "-p", dir, "-c", conf)
	cmd.Env, cmd.Stderr = opensslEnv(t, ""), os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // SIGTERM also stops the workers
		_ = cmd.Wait()
	})
	awaitListening(t, "nginx", address)
	harness.Await(t, "nginx has its workers", 30*time.Second, func() error {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%[1]d/task/%[1]d/children", cmd.Process.Pid))
		pids = nil
		for word := range strings.FieldsSeq(string(text)) {
			pid, _ := strconv.Atoi(word) // the kernel's output is valid
			pids = append(pids, pid)
		}
		if err == nil && len(pids) == 0 {
			err = errors.New("none yet")
		}
		return err
	})
	return address, pids
}

// startCaddy starts Caddy with one site block, and returns its address and process ID.
func startCaddy(t *testing.T, site string) (address string, pids []int) {
	t.Helper()
	program := os.Getenv("KONTIKI_CADDY")
	if program == "" {
		t.Fatal("this benchmark needs Caddy: eval \"$(scripts/setup web)\"")
	}
	address = acmetest.Address(t)
	ip, port, _ := net.SplitHostPort(address)
	dir := harness.RunDir(t)
	conf := filepath.Join(dir, "Caddyfile")
	text := fmt.Sprintf("{\nadmin off\nauto_https off\nlog {\noutput discard\n}\n}\n:%s {\nbind %s\n%s\n}\n", port, ip, site)
	if err := os.WriteFile(conf, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, "run", "--config", conf)
	cmd.Env = append(os.Environ(), "HOME="+dir, "XDG_CONFIG_HOME="+dir, "XDG_DATA_HOME="+dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have exited
		_ = cmd.Wait()
	})
	awaitListening(t, "Caddy", address)
	return address, []int{cmd.Process.Pid}
}

func awaitListening(t *testing.T, name, address string) {
	t.Helper()
	harness.Await(t, name+" listens", 30*time.Second, func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// ask describes the request that wrk sends.
type ask struct {
	path    string
	headers []string
	secure  bool   // over TLS
	http2   bool   // over TLS and HTTP/2, with h2load
	openssl string // extra OpenSSL configuration
	clients int    // connections; 0 for ingressClients
}

// asBrowsers is an OpenSSL configuration with the key exchanges that browsers and servers prefer. The system
// configuration may differ, and what wrk offers determines the cost of a handshake.
const asBrowsers = `openssl_conf = all
[all]
ssl_conf = ssl
[ssl]
system_default = usual
[usual]
Groups = X25519:P-256
`

// withoutSessions forces a full handshake for each connection. With TLS 1.3, wrk would resume the previous session.
const withoutSessions = `MaxProtocol = TLSv1.2
Options = -SessionTicket
`

// opensslEnv returns the environment for a program that uses OpenSSL, with extra configuration lines.
func opensslEnv(t *testing.T, more string) []string {
	t.Helper()
	conf := filepath.Join(t.TempDir(), "openssl.cnf")
	if err := os.WriteFile(conf, []byte(asBrowsers+more), 0o600); err != nil {
		t.Fatal(err)
	}
	return append(os.Environ(), "OPENSSL_CONF="+conf)
}

// loopbackOnly makes wrk connect to loopback for any host, while still sending that host name in the handshake.
const loopbackOnly = `wrk.resolve = function(_, service) wrk.addrs = wrk.lookup("127.0.0.1", service) end`

// wrk runs wrk against the server for one second.
func (s *server) wrk(t *testing.T, a ask) {
	t.Helper()
	url := "http://" + s.address + a.path
	args := []string{"-t1", "-c" + strconv.Itoa(cmp.Or(a.clients, ingressClients)), "-d1s", "--latency", "-H", "Host: " + s.host}
	for _, h := range a.headers {
		args = append(args, "-H", h)
	}
	if a.secure {
		script := filepath.Join(t.TempDir(), "loopback.lua")
		if err := os.WriteFile(script, []byte(loopbackOnly), 0o600); err != nil {
			t.Fatal(err)
		}
		_, port, _ := net.SplitHostPort(s.address)
		url = "https://" + s.host + ":" + port + a.path
		args = append(args, "-s", script)
	}
	cmd := exec.Command("wrk", append(args, url)...)
	if a.secure {
		cmd.Env = opensslEnv(t, a.openssl)
	}
	before := s.used(t)
	out, err := cmd.CombinedOutput()
	text := string(out)
	if err != nil || strings.Contains(text, "Non-2xx") || strings.Contains(text, "Socket errors") {
		t.Fatalf("wrk: %v\n%s", err, text)
	}
	answers, err1 := strconv.Atoi(wordBefore(text, " requests in "))
	rate, err2 := strconv.ParseFloat(wordAfter(text, "Requests/sec:"), 64)
	half, err3 := time.ParseDuration(wordAfter(text, " 50%"))
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatalf("wrk: %v\n%s", err, text)
	}
	s.rounds, s.halves, s.answers, s.cpu = append(s.rounds, rate), append(s.halves, half), s.answers+answers, s.cpu+s.used(t)-before
}

// h2load sends 10,000 requests to the server, with four streams on each connection. A fixed duration would be simpler, but
// h2load has hung in that mode on an overloaded machine.
func (s *server) h2load(t *testing.T, a ask) {
	t.Helper()
	_, port, _ := net.SplitHostPort(s.address)
	cmd := exec.Command("h2load", "-n10000", "-T60s", "-m4", "-c"+strconv.Itoa(ingressClients/4), "--connect-to", s.address, "https://"+s.host+":"+port+a.path)
	cmd.Env = opensslEnv(t, a.openssl)
	before := s.used(t)
	out, err := cmd.CombinedOutput()
	text := string(out)
	responses, err1 := strconv.Atoi(wordBefore(text, " succeeded,"))
	rate, err2 := strconv.ParseFloat(wordBefore(text, " req/s,"), 64)
	if err := errors.Join(err, err1, err2); err != nil || wordAfter(text, "Application protocol:") != "h2" || wordBefore(text, " failed,") != "0" {
		t.Fatalf("h2load: %v\n%s", err, text)
	}
	s.rounds, s.answers, s.cpu = append(s.rounds, rate), s.answers+responses, s.cpu+s.used(t)-before
}

func wordBefore(text, mark string) string {
	head, _, _ := strings.Cut(text, mark)
	return head[strings.LastIndexAny(head, " \n")+1:]
}

func wordAfter(text, mark string) string {
	_, after, _ := strings.Cut(text, mark)
	return strings.Fields(after + " ?")[0]
}

// takeTurns runs wrk against the servers in turn, so that background load affects all of them equally.
func takeTurns(t *testing.T, a ask, rounds int, all ...*server) {
	t.Helper()
	for i := range rounds + 1 {
		for _, s := range all {
			run := s.wrk
			if a.http2 {
				run = s.h2load
			}
			if run(t, a); i == 0 { // the first round warms up connections and caches
				s.rounds, s.halves, s.answers, s.cpu = nil, nil, 0, 0
			}
		}
	}
}

// atLeast fails the test if the server's rate is below the given share of the other's. takes names the bottleneck for
// the failure message.
func (s *server) atLeast(t *testing.T, what string, share float64, other *server, takes string) {
	t.Helper()
	if least := share * other.rate(); s.rate() < least {
		t.Errorf("%s: %.0f/s, the target is %.0f/s; what takes the time: %s", what, s.rate(), least, takes)
	}
}

// p50 returns the p50 of the median round.
func (s *server) p50() time.Duration { return quantile(s.halves, 0.5) }

// eachAnswer returns the CPU time per response, which is more reliable than the rate on a busy machine.
func (s *server) eachAnswer() time.Duration {
	return (s.cpu / time.Duration(max(s.answers, 1))).Round(100 * time.Nanosecond)
}

// perSecond and shareOf format table columns.
func perSecond(s *server) string { return fmt.Sprintf("%.0f", s.rate()) }

func shareOf(s, to *server) string { return fmt.Sprintf("%.2fx", s.rate()/to.rate()) }
