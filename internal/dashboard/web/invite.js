// A one-time link carries the name and key in its fragment, which browsers never send. Move them from the URL into the form.
const given = new URLSearchParams(location.hash.slice(1)), invite = document.getElementById('invite')
for (const name of ['name', 'key']) if (given.get(name)) invite.elements[name].value = given.get(name)
if (invite.elements.key.value) {
  document.getElementById('key').hidden = true
  invite.elements.name.readOnly = true
  invite.elements.password.focus()
}
history.replaceState(null, '', location.pathname)
