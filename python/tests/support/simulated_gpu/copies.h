// Tensor.copy_ within a device, between devices, and between a device and the host.
#pragma once
#include "kernels.h"

inline void copy_values(const at::Tensor& to, const at::Tensor& from) {
  c10::InferenceMode may_write_any_tensor;
  at::Tensor target = on_host(to), source = on_host(from);
  emulate([&] { target.copy_(source); });
}

// Like PyTorch, this copies on the source's stream, and lets the current streams of two devices wait for each other.
inline void copy_on_devices(const at::Tensor& to, const at::Tensor& from) {
  copy_values(to, from);
  int source = current_queue(from.device().index()), target = current_queue(to.device().index());
  double seconds = source == target ? (to.nbytes() + from.nbytes()) / simulated.device_bytes_per_second
                                    : simulated.seconds_per_copy + to.nbytes() / simulated.bytes_per_second;

  std::lock_guard guard(state_lock);
  simulated.kernels++;
  queues[source].end.advance_to(queues[target].end);
  Operation operation = enqueue(source, "aten::copy_", seconds);
  queues[target].end.advance_to(queues[source].end);
  note_access(from, operation, false);
  note_access(to, operation, true);
}

// Queues a copy between the host and a device, and returns its access to the host's memory.
inline Access enqueue_transfer(const at::Tensor& host, const at::Tensor& device, bool is_to_host) {
  std::list<Transfer> finished;
  std::lock_guard guard(state_lock);
  (is_to_host ? simulated.copies_to_host : simulated.copies_to_device)++;
  (is_to_host ? simulated.bytes_to_host : simulated.bytes_to_device) += host.nbytes();
  double seconds = simulated.seconds_per_copy + host.nbytes() / simulated.bytes_per_second;
  Operation operation = enqueue(current_queue(device.device().index()), "aten::copy_", seconds);
  note_access(device, operation, !is_to_host);

  Access access = access_to(host, operation, is_to_host);
  access.begin += reinterpret_cast<uintptr_t>(host.storage().data());
  access.end += reinterpret_cast<uintptr_t>(host.storage().data());
  for (const Transfer& earlier : transfers)
    check_order(earlier.access, access);
  finish_transfers(finished, [&](const Access& earlier) { return access.conflicts_with(earlier); });
  return access;
}

inline void copy_with_host(const at::Tensor& to, const at::Tensor& from, bool non_blocking) {
  const at::Tensor& host = to.is_cpu() ? to : from;
  const at::Tensor& device = to.is_cpu() ? from : to;
  Access access = enqueue_transfer(host, device, to.is_cpu());
  copy_values(to, from);

  // CUDA copies asynchronously only if it can use page-locked memory directly. It reads other memory at once, and waits to write it.
  bool is_dense = host.is_contiguous() || (host.is_non_overlapping_and_dense() && host.strides() == device.strides());
  bool is_direct = is_dense && (simulated.is_mps || PinnedAllocator::has(host.const_data_ptr()));
  if (!non_blocking || (!is_direct && to.is_cpu())) {
    wait_for(end_of(access.operation.queue));
  } else if (is_direct && simulated.finds_races) {
    std::list<Transfer> started = {{access, host.storage()}};
    emulate([&] { started.front().begin(); });
    std::lock_guard guard(state_lock);
    transfers.splice(transfers.end(), started);
  }
}

inline at::Tensor& copy(at::Tensor& to, const at::Tensor& from, bool non_blocking) {
  require_driver();
  if (to.numel() == 0)
    return to;
  if (to.is_cpu() || from.is_cpu())
    copy_with_host(to, from, non_blocking);
  else
    copy_on_devices(to, from);
  return to;
}
