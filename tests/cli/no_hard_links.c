/* Preloaded into a node, this fails every hard link as exFAT does. */

#include <errno.h>

int link(const char *from, const char *to) {
    errno = EPERM;
    return -1;
}

int linkat(int from_dir, const char *from, int to_dir, const char *to, int flags) {
    errno = EPERM;
    return -1;
}
