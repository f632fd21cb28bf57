package listen

import (
	"io"
	"maps"
	"net"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// fakeSystemd receives sd_notify messages and returns the Store that sends them, and a channel with the stored files.
func fakeSystemd(t *testing.T) (*Store, <-chan *os.File) {
	t.Helper()
	addr := &net.UnixAddr{Net: "unixgram", Name: t.TempDir() + "/n"}
	conn, err := net.ListenUnixgram(addr.Net, addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	stored := make(chan *os.File, 1)
	go func() {
		for text, control := make([]byte, 512), make([]byte, 64); ; {
			n, controlLen, _, _, err := conn.ReadMsgUnix(text, control)
			if err != nil {
				return
			}
			messages, _ := unix.ParseSocketControlMessage(control[:controlLen])
			fds, _ := unix.ParseUnixRights(&messages[0])
			if name, ok := strings.CutPrefix(string(text[:n]), "FDSTORE=1\nFDNAME="); ok {
				stored <- os.NewFile(uintptr(fds[0]), name)
			} else {
				unix.Close(fds[0])
			}
		}
	}()
	return &Store{notifySocket: addr.Name}, stored
}

func TestStoredSocketQueuesConnectionsUntilTheNextProcess(t *testing.T) {
	store, stored := fakeSystemd(t)
	first, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := store.Put("127.0.0.1:80", first); err != nil {
		t.Fatal(err)
	}
	first.Close()
	client, err := net.Dial("tcp", first.Addr().String())
	if err != nil {
		t.Fatalf("connect between the two processes: %v", err)
	}
	io.WriteString(client, "queued")
	client.Close()

	file := <-stored
	next := &Store{inherited: map[string]*os.File{file.Name(): file}}
	if next.Take("127.0.0.1:81") != nil {
		t.Error("a socket was inherited for another address")
	}
	r := next.Take("127.0.0.1:80")
	next.Close()
	if r == nil || r.Addr().String() != first.Addr().String() || strings.Contains(file.Name(), ":") {
		t.Fatalf("inherited %v under the name %q", r, file.Name())
	}
	second, err := r.Listen()
	if err != nil {
		t.Fatal(err)
	}
	defer second.Close()
	conn, err := second.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if got, err := io.ReadAll(conn); string(got) != "queued" {
		t.Errorf("read %q: %v", got, err)
	}
}

func systemdEnv(pid, count, names string) func(string) string {
	return func(key string) string {
		return map[string]string{"LISTEN_PID": pid, "LISTEN_FDS": count, "LISTEN_FDNAMES": names}[key]
	}
}

func TestInheritedFDs(t *testing.T) {
	for name, tt := range map[string]struct {
		env  func(string) string
		want map[string]int
	}{
		"no systemd":        {systemdEnv("", "", ""), nil},
		"another process":   {systemdEnv("8", "1", "listen-_80"), nil},
		"wrong count":       {systemdEnv("7", "1", "listen-_80:listen-_443"), nil},
		"unrelated sockets": {systemdEnv("7", "3", "listen-_80:other.socket:listen-_443"), map[string]int{"listen-_80": 3, "listen-_443": 5}},
	} {
		if got := inheritedFDs(tt.env, 7); !maps.Equal(got, tt.want) {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}

func FuzzInheritedFDs(f *testing.F) {
	f.Add("2", "listen-_80:listen-_443")
	f.Fuzz(func(t *testing.T, count, names string) {
		for name, fd := range inheritedFDs(systemdEnv("7", count, names), 7) {
			if all := strings.Split(names, ":"); all[fd-firstInheritedFD] != name {
				t.Errorf("descriptor %d has the name %q in %q", fd, name, names)
			}
		}
	})
}
