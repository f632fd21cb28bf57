package network

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/loopback"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestForwardTCPPassesHalfClosesAndOutlivesItsListener(t *testing.T) {
	server, public := must(net.Listen("tcp", "127.0.0.1:0")), must(net.Listen("tcp", "127.0.0.1:0"))
	defer server.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		forwardTCP(t.Context(), public, netip.MustParseAddrPort(server.Addr().String()))
	}()
	client := must(net.Dial("tcp", public.Addr().String())).(*net.TCPConn)
	defer client.Close()
	accepted := must(server.Accept())
	must(io.WriteString(client, "request"))
	if err := errors.Join(public.Close(), client.CloseWrite()); err != nil {
		t.Fatal(err)
	}
	must(accepted.Write(append(must(io.ReadAll(accepted)), " and response"...)))
	if err := accepted.Close(); err != nil {
		t.Fatal(err)
	}
	if got := string(must(io.ReadAll(client))); got != "request and response" {
		t.Errorf("%q", got)
	}
	<-done
}

func TestForwardUDPRespondsToEachClientFromTheAddressItUsed(t *testing.T) {
	server, public := must(net.ListenPacket("udp4", "127.0.0.1:0")), must(listenUDP(":0"))
	defer server.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		forwardUDP(public, netip.MustParseAddrPort(server.LocalAddr().String()))
	}()
	_, port, _ := net.SplitHostPort(public.LocalAddr().String())
	b := make([]byte, 64)
	for _, host := range []string{"127.0.0.1", "127.0.0.2"} {
		client := must(net.Dial("udp4", host+":"+port))
		defer client.Close()
		for range 2 {
			must(io.WriteString(client, host))
			size, from, err := server.ReadFrom(b)
			must(server.WriteTo(b[:must(size, err)], from))
			if got := string(b[:must(must(client, client.SetDeadline(time.Now().Add(time.Minute))).Read(b))]); got != host {
				t.Errorf("the client of %s received %q", host, got)
			}
		}
	}
	if err := public.Close(); err != nil {
		t.Fatal(err)
	}
	<-done
}

func TestPublisherTakesAPortOnlyOnceItHasStayedFree(t *testing.T) {
	other := must(net.Listen("tcp", must(loopback.Address())))
	plan := &Plan{Pool: must(fsm.ParsePool(defaultPools[0])), Subnet: 1,
		Ports: []Port{{Port: other.Addr().(*net.TCPAddr).Port, Protocol: fsm.TCP, Project: "shop"}}}
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // nothing is forwarded
	p := publisher{host: "127.0.0.1"}
	if failed := p.update(ctx, plan); len(failed) != 1 || failed[0].Project != "shop" {
		t.Fatalf("%+v", failed)
	}
	if err := other.Close(); err != nil {
		t.Fatal(err)
	}
	if failed := p.update(ctx, plan); len(failed) != 1 || len(p.listeners) > 0 {
		t.Fatalf("it took the port of a process that may be restarting: %+v", failed)
	}
	for key, at := range p.taken {
		p.taken[key] = at.Add(-takeoverDelay)
	}
	if failed := p.update(ctx, plan); len(failed) > 0 || len(p.listeners) != 1 {
		t.Errorf("%+v", failed)
	}
	p.update(ctx, nil)
	p.wg.Wait()
}
