// A one-time link has the name and the key behind its "#", which browsers send to nobody. They go into the form, and out of the address.
const given = new URLSearchParams(location.hash.slice(1)), invite = document.getElementById('invite')
for (const name of ['name', 'key']) if (given.get(name)) invite.elements[name].value = given.get(name)
if (invite.elements.key.value) {
  document.getElementById('key').hidden = true
  invite.elements.name.readOnly = true
  invite.elements.password.focus()
}
history.replaceState(null, '', location.pathname)
