// The settings and counters, which Python reads and writes. The class Gpu in __init__.py has the same fields, and explains them.
#pragma once
#include <unistd.h>

#include <chrono>
#include <cstdint>
#include <ctime>
#include <mutex>

struct State {
  int64_t gpus = 0, is_mps = 0, finds_races = 1, is_capturing = 0, is_in_bad_fork = 0;
  double bytes_per_second = 20e9, device_bytes_per_second = 1e12, seconds_per_copy = 10e-6;

  int64_t kernels = 0, copies_to_host = 0, copies_to_device = 0, bytes_to_host = 0, bytes_to_device = 0;
  int64_t synchronizations = 0, waits = 0, other_waits = 0, device_bytes = 0, peak_device_bytes = 0, pinned_bytes = 0, races = 0;
  double waited = 0, other_waited = 0, busy = 0, idle = 0, emulated = 0, emulated_cpu = 0;
  char first_race[400] = "";
};

extern "C" {
State simulated;
}

// Guards all state of the device. Python's threads take it with the GIL, and copying or destroying a tensor or a storage may take
// the GIL. So neither may happen under this lock.
inline std::mutex state_lock;

inline double now() {
  return std::chrono::duration<double>(std::chrono::steady_clock::now().time_since_epoch()).count();
}

inline double cpu_time_of_thread() {
  timespec time;
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return time.tv_sec + 1e-9 * time.tv_nsec;
}

inline bool is_main_thread() {
  return gettid() == getpid();
}
