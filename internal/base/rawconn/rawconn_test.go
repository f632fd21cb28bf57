package rawconn

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"
)

func pair(t *testing.T) (a, b *Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dialed, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = dialed.Close(), accepted.Close() })
	return Wrap(dialed).(*Conn), Wrap(accepted).(*Conn)
}

func TestWriteLargerThanTheSocketBuffer(t *testing.T) {
	a, b := pair(t)
	_ = a.SetWriteBuffer(maxCall)
	sent := make([]byte, 8*maxCall+1)
	_, _ = rand.Read(sent)
	done := make(chan error)
	go func() {
		_, err := a.Write(sent)
		done <- errors.Join(err, a.CloseWrite())
	}()
	got, err := io.ReadAll(b)
	if err := errors.Join(err, <-done); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("received %d of %d bytes: %v", len(got), len(sent), err)
	}
}

func TestErrorsAreThoseOfPackageNet(t *testing.T) {
	a, b := pair(t)
	expect := func(op string, want error) func(int, error) {
		return func(n int, err error) {
			t.Helper()
			if e, ok := errors.AsType[*net.OpError](err); n != 0 || !ok || e.Op != op || !errors.Is(err, want) {
				t.Errorf("%s returned %d, %v; want %v", op, n, err, want)
			}
		}
	}
	buf := make([]byte, 1)
	_ = a.SetReadDeadline(time.Now().Add(time.Millisecond))
	expect("read", os.ErrDeadlineExceeded)(a.Read(buf))
	_ = a.SetReadDeadline(time.Time{})
	_, _ = b.SetLinger(0), b.Close()
	expect("read", syscall.ECONNRESET)(a.Read(buf))
	expect("write", syscall.EPIPE)(a.Write(buf))
	expect("read", net.ErrClosed)(b.Read(buf))
}
