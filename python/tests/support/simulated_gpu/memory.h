// Device memory and page-locked memory. A storage on the device owns a hidden storage on the CPU, which has its values.
#pragma once
#include <ATen/EmptyTensor.h>
#include <ATen/core/Tensor.h>
#include <c10/core/CPUAllocator.h>
#include <c10/core/impl/alloc_cpu.h>

#include <bit>
#include <map>
#include <memory_resource>

#include "races.h"

struct Block {
  c10::Storage hidden;
  int64_t bytes;
  History history;
};

// Blocks lie side by side, as Metal's buffer objects do. Needs the lock.
inline std::pmr::polymorphic_allocator<> blocks(new std::pmr::unsynchronized_pool_resource);

inline Block& block_of(const c10::Storage& storage) {
  return *static_cast<Block*>(storage.data_ptr().get_context());
}

inline void free_block(void* context) {
  auto* block = static_cast<Block*>(context);
  c10::Storage hidden = std::move(block->hidden);  // destroyed after the lock is released
  std::lock_guard guard(state_lock);
  simulated.device_bytes -= block->bytes;
  block->history.free();
  blocks.delete_object(block);
}

inline c10::DataPtr allocate_block(c10::Storage hidden, c10::Device device) {
  auto values = reinterpret_cast<uintptr_t>(hidden.data());
  int64_t bytes = hidden.nbytes();
  std::lock_guard guard(state_lock);
  auto* block = blocks.new_object<Block>(std::move(hidden), bytes, History(current_queue(device.index())));
  simulated.device_bytes += bytes;
  simulated.peak_device_bytes = std::max(simulated.peak_device_bytes, simulated.device_bytes);

  // On CUDA, data_ptr() is an address that crashes the host. On MPS, it is no address of the values, but that of a small object.
  void* address = device.is_mps() ? block : reinterpret_cast<void*>(values ? values | 1ull << 60 : 0);
  return {address, block, free_block, device};
}

inline void keep_for_stream(const c10::DataPtr& data, const c10::Stream& stream) {
  std::lock_guard guard(state_lock);
  static_cast<Block*>(data.get_context())->history.keep_for(queue_of(stream));
}

inline c10::Storage on_device(const c10::Storage& hidden, c10::Device device) {
  return c10::Storage(c10::Storage::use_byte_size_t(), hidden.sym_nbytes(), allocate_block(hidden, device),
                      c10::GetAllocator(device.type()), true);
}

// The same shape and type over another storage.
inline at::Tensor over(c10::Storage storage, const at::Tensor& like) {
  auto key = c10::computeDispatchKey(like.scalar_type(), c10::kStrided, storage.device());
  auto tensor = at::detail::make_tensor<c10::TensorImpl>(std::move(storage), c10::DispatchKeySet(key), like.dtype());
  tensor.unsafeGetTensorImpl()->set_sizes_and_strides(like.sizes(), like.strides(), like.storage_offset());
  return tensor;
}

inline at::Tensor on_host(const at::Tensor& tensor) {
  return tensor.is_cpu() ? tensor : over(block_of(tensor.storage()).hidden, tensor);
}

template <c10::DeviceType Type>
struct DeviceAllocator : c10::Allocator {
  c10::DataPtr allocate(size_t bytes) override {
    c10::Storage hidden(c10::Storage::use_byte_size_t(), int64_t(bytes), c10::GetCPUAllocator(), true);
    return allocate_block(hidden, {Type, current_device});
  }

  void copy_data(void*, const void*, size_t) const override { TORCH_CHECK(false, "The simulated GPU has no copy on write."); }
};

// Counts powers of two, to which PyTorch's allocator of page-locked memory rounds up.
class PinnedAllocator : public c10::Allocator {
 public:
  c10::DataPtr allocate(size_t bytes) override {
    void* data = c10::alloc_cpu(bytes + 1);  // an empty tensor needs an address too
    std::lock_guard guard(state_lock);
    sizes[static_cast<char*>(data)] = bytes;
    simulated.pinned_bytes += std::bit_ceil(bytes);
    return {data, data, free, c10::Device(c10::kCPU)};
  }

  void copy_data(void* to, const void* from, size_t bytes) const override { default_copy_data(to, from, bytes); }

  static bool has(const void* data) {
    std::lock_guard guard(state_lock);
    auto block = sizes.lower_bound(static_cast<const char*>(data));
    return block != sizes.end() && data <= block->first + block->second;
  }

 private:
  static inline auto& sizes = *new std::map<const char*, size_t, std::greater<>>;

  static void free(void* data) {
    std::lock_guard guard(state_lock);
    simulated.pinned_bytes -= std::bit_ceil(sizes.extract(static_cast<char*>(data)).mapped());
    c10::free_cpu(data);
  }
};
