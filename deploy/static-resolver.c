// Linked into the static binaries. A static glibc would load the modules that the host's /etc/nsswitch.conf names,
// such as systemd's, and crash if they were built for another glibc. `files` and `dns` are built in since glibc 2.34.
#include <nss.h>

// It is only there if the binary looks up names.
#pragma weak __nss_configure_lookup

__attribute__((constructor)) static void use_only_built_in_modules(void) {
  if (!__nss_configure_lookup) return;
  __nss_configure_lookup("hosts", "files dns");
  __nss_configure_lookup("passwd", "files");
}
