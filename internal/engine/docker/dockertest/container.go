package dockertest

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"
)

// These functions change a container, given by name or ID, as an operator might by hand.

// Kill kills the container's process.
func Kill(t testing.TB, host, name string) {
	t.Helper()
	act(t, host, http.MethodPost, "/containers/"+name+"/kill", "")
}

// Stop stops the container.
func Stop(t testing.TB, host, name string) {
	t.Helper()
	act(t, host, http.MethodPost, "/containers/"+name+"/stop?t=1", "")
}

// Pause freezes the container.
func Pause(t testing.TB, host, name string) {
	t.Helper()
	act(t, host, http.MethodPost, "/containers/"+name+"/pause", "")
}

// Remove removes the container, even if it is running.
func Remove(t testing.TB, host, name string) {
	t.Helper()
	act(t, host, http.MethodDelete, "/containers/"+name+"?force=1", "")
}

// Rename renames the container.
func Rename(t testing.TB, host, name, to string) {
	t.Helper()
	act(t, host, http.MethodPost, "/containers/"+name+"/rename?name="+to, "")
}

// Disconnect disconnects the container from the default network.
func Disconnect(t testing.TB, host, name string) {
	t.Helper()
	act(t, host, http.MethodPost, "/networks/bridge/disconnect", `{"Container":"`+name+`","Force":true}`)
}

// RemoveImage removes an image with all its tags.
func RemoveImage(t testing.TB, host, id string) {
	t.Helper()
	act(t, host, http.MethodDelete, "/images/"+id+"?force=1", "")
}

// Create creates and starts a container with the labels, and returns its ID. It is removed after the test.
func Create(t testing.TB, host, name, image string, labels map[string]string) string {
	t.Helper()
	body := map[string]any{"Image": image, "Labels": labels, "Cmd": []string{"sleep"}}
	var made struct{ ID string }
	post(t, host, "/containers/create?name="+name, body, &made)
	act(t, host, http.MethodPost, "/containers/"+made.ID+"/start", "")
	t.Cleanup(func() { remove(t, host, "/containers/"+made.ID+"?force=1&v=1") })
	return made.ID
}

func act(t testing.TB, host, method, path, body string) {
	t.Helper()
	res, err := send(host, method, path, "application/json", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode >= 300 {
		t.Fatalf("%s %s: %s: %s, %v", method, path, res.Status, bytes.TrimSpace(text), err)
	}
}
