package dockertest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// Serve listens on a TCP and a UDP port in the namespace until the test ends. It responds to each line with the name, the
// sender's IP address and the line, separated by spaces.
func (n *Namespace) Serve(t testing.TB, port int, name string) {
	t.Helper()
	var tcp net.Listener
	var udp net.PacketConn
	err := n.Do(func() (err error) {
		if tcp, err = net.Listen("tcp4", fmt.Sprint(":", port)); err == nil {
			udp, err = net.ListenPacket("udp4", fmt.Sprint(":", port))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	context.AfterFunc(t.Context(), func() { _ = errors.Join(tcp.Close(), udp.Close()) })
	response := func(from net.Addr, line string) []byte {
		ip, _, _ := net.SplitHostPort(from.String())
		return []byte(name + " " + ip + " " + line)
	}
	go func() {
		for conn, err := tcp.Accept(); err == nil; conn, err = tcp.Accept() {
			context.AfterFunc(t.Context(), func() { _ = conn.Close() })
			go func() {
				defer conn.Close()
				lines := bufio.NewReader(conn)
				for line, err := lines.ReadString('\n'); err == nil; line, err = lines.ReadString('\n') {
					_, _ = conn.Write(response(conn.RemoteAddr(), line)) // if the write fails, so does the next read
				}
			}()
		}
	}()
	go func() {
		b := make([]byte, 1<<16)
		for size, from, err := udp.ReadFrom(b); err == nil; size, from, err = udp.ReadFrom(b) {
			_, _ = udp.WriteTo(response(from, string(b[:size])), from) // if the write fails, the client times out
		}
	}()
}

// Conn is a connection to a port on which Serve listens.
type Conn struct {
	net.Conn
	Timeout time.Duration // timeout of each Call
}

// Dial connects from the namespace to an IP address and port. The timeout also applies to each Call.
func (n *Namespace) Dial(network string, addr netip.AddrPort, timeout time.Duration) (c Conn, err error) {
	c.Timeout = timeout
	err = n.Do(func() (err error) {
		c.Conn, err = net.DialTimeout(network, addr.String(), timeout)
		return err
	})
	return c, err
}

// Call sends a line of the given size, and returns the server's name and the source address that it saw.
func (c Conn) Call(size int) (name, source string, err error) {
	line := strings.Repeat("x", size-1) + "\n"
	if err := c.SetDeadline(time.Now().Add(c.Timeout)); err != nil {
		return "", "", err
	}
	if _, err := io.WriteString(c, line); err != nil {
		return "", "", err
	}
	response, err := bufio.NewReaderSize(c, 1<<16).ReadString('\n')
	if err != nil {
		return "", "", err
	}
	fields := strings.SplitN(response, " ", 3)
	if len(fields) != 3 || fields[2] != line {
		return "", "", fmt.Errorf("unexpected response %.80q", response)
	}
	return fields[0], fields[1], nil
}

// Call makes one call on a new connection, and returns the server's name.
func (n *Namespace) Call(network string, addr netip.AddrPort, timeout time.Duration) (string, error) {
	c, err := n.Dial(network, addr, timeout)
	if err != nil {
		return "", err
	}
	defer c.Close()
	name, _, err := c.Call(8)
	return name, err
}

// Lookup queries a DNS server from the namespace, and returns the first IPv4 address of the name.
func (n *Namespace) Lookup(network string, server netip.Addr, name string) (netip.Addr, error) {
	const timeout = 10 * time.Second
	c, err := n.Dial(network, netip.AddrPortFrom(server, 53), timeout)
	if err != nil {
		return netip.Addr{}, err
	}
	defer c.Close()
	response, _, err := (&dns.Client{Timeout: timeout}).ExchangeWithConn(new(dns.Msg).SetQuestion(dns.Fqdn(name), dns.TypeA), &dns.Conn{Conn: c.Conn})
	if err != nil {
		return netip.Addr{}, err
	}
	for _, record := range response.Answer {
		if a, ok := record.(*dns.A); ok {
			return netip.ParseAddr(a.A.String())
		}
	}
	return netip.Addr{}, fmt.Errorf("no address for %s: %s", name, dns.RcodeToString[response.Rcode])
}

// OutsideName is the only name that ServeDNS resolves. Its address is LANGateway.
const OutsideName = "outside.example.org"

// ServeDNS runs the LAN's DNS server at LANGateway until the test ends.
func ServeDNS(t testing.TB) {
	t.Helper()
	requireNamespace(t)
	handler := dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		response := new(dns.Msg).SetReply(query)
		response.RecursionAvailable = true
		switch q := query.Question[0]; {
		case q.Name != OutsideName+".":
			response.Rcode = dns.RcodeNameError
		case q.Qtype == dns.TypeA:
			response.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: LANGateway.AsSlice()}}
		}
		_ = w.WriteMsg(response) // if the write fails, the client times out
	})
	for _, network := range []string{"udp", "tcp"} {
		started := make(chan error, 2)
		s := &dns.Server{Net: network, Addr: LANGateway.String() + ":53", Handler: handler, NotifyStartedFunc: func() { started <- nil }}
		go func() { started <- s.ListenAndServe() }()
		if err := <-started; err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Shutdown() })
	}
}
