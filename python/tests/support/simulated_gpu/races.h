// Finds accesses to the same bytes that nothing orders. Everything here needs the lock.
#pragma once
#include <c10/core/Storage.h>

#include <cstdio>
#include <cstring>
#include <list>
#include <vector>

#include "queues.h"

// The exception may be lost on another thread, so the race is also counted.
[[noreturn]] inline void report_race(const std::string& text) {
  if (simulated.races++ == 0)
    std::snprintf(simulated.first_race, sizeof simulated.first_race, "%s", text.c_str());
  TORCH_CHECK(false, "A race on the simulated GPU: ", text);
}

struct Access {
  Operation operation;
  uintptr_t begin, end;
  bool writes;
  bool was_freed = false;  // if it belongs to an earlier tensor in this memory

  bool conflicts_with(const Access& other) const { return (writes || other.writes) && begin < other.end && other.begin < end; }
  bool covers(const Access& other) const { return (writes || !other.writes) && begin <= other.begin && other.end <= end; }
};

inline void check_order(const Access& earlier, const Access& access) {
  if (!access.conflicts_with(earlier) || has_ended_before(earlier.operation, access.operation.queue))
    return;
  report_race(c10::str(describe(access.operation), access.writes ? " writes" : " reads", " memory that ", describe(earlier.operation),
                       earlier.writes ? " may still write" : " may still read", earlier.was_freed ? ", and that was freed too early" : ""));
}

// ---- Device memory

// The accesses to one allocation that may not have ended.
class History {
 public:
  // PyTorch's allocator gives freed memory to the next tensor of the same stream at once. This assumes that it always does.
  explicit History(int queue) : owner(queue), accesses(std::exchange(freed[queue], {})) {
    Operation latest{queue, queues[queue].end.clock[queue], "the work before its allocation"};
    accesses.push_back({latest, 0, UINTPTR_MAX, true});
  }

  void add(const Access& access) {
    for (const Access& earlier : accesses)
      check_order(earlier, access);
    std::erase_if(accesses, [&](const Access& earlier) {
      bool is_replaced = access.covers(earlier) && has_ended_before(earlier.operation, access.operation.queue);
      return is_replaced || host_position.follows(earlier.operation);
    });
    accesses.push_back(access);
  }

  // Tensor.record_stream: the allocator will keep the memory until the queue has finished with it.
  void keep_for(int queue) { kept_for.push_back(queue); }

  void free() {
    for (const Access& access : accesses) {
      if (!has_ended_before(access.operation, owner) && std::ranges::count(kept_for, access.operation.queue) == 0)
        freed[owner].push_back({access.operation, 0, UINTPTR_MAX, access.writes, true});
    }
  }

 private:
  static inline auto* freed = new std::vector<Access>[QueueCount];  // never destroyed, because tensors may outlive it
  int owner;
  std::vector<Access> accesses;
  std::vector<int> kept_for;
};

// ---- Host memory

// An asynchronous copy to or from host memory that the host has not waited for. The device cannot see what the host does with that
// memory. So a target holds only NaNs until the wait, and the wait checks that neither a target nor a source has changed.
struct Transfer {
  static constexpr unsigned char Poison = 0xFF;  // a NaN in each floating-point type

  Access access;
  c10::Storage storage;  // keeps the memory, as PyTorch's allocator does
  std::vector<unsigned char> values;

  unsigned char* memory() const { return reinterpret_cast<unsigned char*>(access.begin); }

  void begin() {
    values.assign(memory(), memory() + (access.end - access.begin));
    if (access.writes)
      std::memset(memory(), Poison, values.size());
  }

  void finish() const {
    bool is_unchanged = access.writes ? memory()[0] == Poison && std::memcmp(memory(), memory() + 1, values.size() - 1) == 0
                                      : std::memcmp(memory(), values.data(), values.size()) == 0;
    if (!is_unchanged)
      report_race(c10::str("the host has changed memory that ", describe(access.operation), " may still use"));
    if (access.writes)
      std::memcpy(memory(), values.data(), values.size());
  }
};

inline auto& transfers = *new std::list<Transfer>;

// Moves the transfers to `finished`, which the caller destroys after it has released the lock.
template <class Predicate>
void finish_transfers(std::list<Transfer>& finished, Predicate is_due) {
  for (auto next = transfers.begin(); next != transfers.end();) {
    auto transfer = next++;
    if (is_due(transfer->access)) {
      finished.splice(finished.end(), transfers, transfer);
      transfer->finish();
    }
  }
}
