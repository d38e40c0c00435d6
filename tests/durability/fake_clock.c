/* Other clocks for a program that stays as it is; loaded before the C library (LD_PRELOAD). See fake_clock.rs.
 *
 * CLOCK_FILE   names a file with the seconds that the time of day is off; it may change at any moment.
 * CLOCK_SPEED  all clocks go so many times as fast, and the waits below, which timers are made of, are that much shorter.
 * CLOCK_BEGAN  the second since 1970 at which they began to, so that several processes agree.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

/* The C library's function of that name. */
#define REAL(name) ({ static typeof(name) *found; found ?: (found = dlsym(RTLD_NEXT, #name)); })
#define SECOND 1000000000

/* Wide enough for "for ever", which is the greatest time_t. */
typedef __int128 nanos;

static const char *file;
static long speed = 1, began;

__attribute__((constructor)) static void read_settings(void) {
    file = getenv("CLOCK_FILE");
    speed = atol(getenv("CLOCK_SPEED") ?: "1");
    began = atol(getenv("CLOCK_BEGAN") ?: "0");
}

static nanos of_timespec(const struct timespec *time) { return (nanos)time->tv_sec * SECOND + time->tv_nsec; }

static struct timespec to_timespec(nanos time) {
    if (time < 0) time = 0;
    return (struct timespec){.tv_sec = time / SECOND, .tv_nsec = time % SECOND};
}

static long seconds_off(void) {
    char text[32] = "";
    int before = errno, descriptor = file ? open(file, O_RDONLY | O_CLOEXEC) : -1;
    if (descriptor >= 0) {
        if (read(descriptor, text, sizeof text - 1) < 0) abort();
        close(descriptor);
    }
    errno = before;
    return atol(text);
}

static int is_of_day(clockid_t clock) { return clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE; }

static int is_steady(clockid_t clock) {
    return clock == CLOCK_MONOTONIC || clock == CLOCK_MONOTONIC_COARSE || clock == CLOCK_MONOTONIC_RAW ||
           clock == CLOCK_BOOTTIME;
}

/* A clock shows its true time, times the speed, plus this. */
static nanos shift(clockid_t clock) {
    return is_of_day(clock) ? (seconds_off() - (nanos)began * (speed - 1)) * SECOND : 0;
}

/* The true time at which a clock shows `shown`. */
static struct timespec true_end(clockid_t clock, const struct timespec *shown) {
    return to_timespec((of_timespec(shown) - shift(clock) + speed - 1) / speed);
}

/* How long it truly takes until the clocks have gone `shown` further. */
static struct timespec true_length(const struct timespec *shown) { return true_end(CLOCK_MONOTONIC, shown); }

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = REAL(clock_gettime)(clock, time);
    if (result == 0 && (is_of_day(clock) || is_steady(clock))) *time = to_timespec(of_timespec(time) * speed + shift(clock));
    return result;
}

int gettimeofday(struct timeval *restrict time, void *restrict zone) {
    struct timespec now;
    (void)zone;
    clock_gettime(CLOCK_REALTIME, &now);
    *time = (struct timeval){.tv_sec = now.tv_sec, .tv_usec = now.tv_nsec / 1000};
    return 0;
}

time_t time(time_t *out) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (out) *out = now.tv_sec;
    return now.tv_sec;
}

/* Rust's sleeps. */
int clock_nanosleep(clockid_t clock, int flags, const struct timespec *shown, struct timespec *left) {
    struct timespec real = flags & TIMER_ABSTIME ? true_end(clock, shown) : true_length(shown);
    int result = REAL(clock_nanosleep)(clock, flags, &real, left);
    if (result == EINTR && left && !(flags & TIMER_ABSTIME)) *left = to_timespec(of_timespec(left) * speed);
    return result;
}

/* RocksDB's timers. */
int pthread_cond_timedwait(pthread_cond_t *restrict condition, pthread_mutex_t *restrict mutex,
                           const struct timespec *restrict shown) {
    struct timespec real = true_end(CLOCK_REALTIME, shown);
    return REAL(pthread_cond_timedwait)(condition, mutex, &real);
}

/* Tokio's timers. */
int epoll_wait(int epoll, struct epoll_event *events, int most, int milliseconds) {
    if (milliseconds > 0) milliseconds = (milliseconds + speed - 1) / speed;
    return REAL(epoll_wait)(epoll, events, most, milliseconds);
}

/* Rust's channels and condition variables, and with them libp2p's timers. */
long syscall(long number, ...) {
    long argument[6];
    struct timespec real;
    va_list list;
    va_start(list, number);
    for (int at = 0; at < 6; at++) argument[at] = va_arg(list, long);
    va_end(list);
    int operation = argument[1] & FUTEX_CMD_MASK;
    if (number == SYS_futex && (operation == FUTEX_WAIT || operation == FUTEX_WAIT_BITSET) && argument[3]) {
        const struct timespec *shown = (const struct timespec *)argument[3];
        clockid_t clock = argument[1] & FUTEX_CLOCK_REALTIME ? CLOCK_REALTIME : CLOCK_MONOTONIC;
        real = operation == FUTEX_WAIT ? true_length(shown) : true_end(clock, shown);
        argument[3] = (long)&real;
    }
    return REAL(syscall)(number, argument[0], argument[1], argument[2], argument[3], argument[4], argument[5]);
}
