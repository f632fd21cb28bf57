package containers

import "testing"

func TestHandlesTermination(t *testing.T) {
	const none, shell, server = "0000000000000000", "0000000000010002", "0000000000014a07"
	for _, c := range []struct {
		name       string
		processes  [][]string
		init, want bool
	}{
		{"a script that runs initdb", [][]string{{"7", "2", shell, none, none}, {"8", "7", server, none, none}}, false, false},
		{"a server with a child", [][]string{{"7", "2", server, none, none}, {"8", "7", none, none, none}}, false, true},
		{"a server that calls sigwait", [][]string{{"7", "2", none, server, none}}, false, true},
		{"a script and a temporary server under init", [][]string{{"7", "2", none, none, none}, {"8", "7", server, none, none}, {"9", "7", shell, none, none}}, true, false},
		{"a server under init", [][]string{{"7", "2", none, none, none}, {"8", "7", server, none, none}}, true, true},
		{"another format", [][]string{{"7", "2", "-", "-", "-"}, {"7"}}, false, true},
	} {
		if got := handlesTermination(c.processes, 7, c.init); got != c.want {
			t.Errorf("%s: got %t", c.name, got)
		}
	}
}
