// Runs each operator with PyTorch's CPU kernel on the hidden storages, and queues the time that a device would need.
#pragma once
#include <ATen/core/dispatch/Dispatcher.h>

#include <set>

#include "streams.h"

// The bytes of its storage that a tensor spans. The gaps of a strided tensor count too.
inline Access access_to(const at::Tensor& tensor, const Operation& operation, bool writes) {
  uintptr_t begin = tensor.storage_offset() * tensor.element_size();
  return {operation, begin, begin + at::detail::computeStorageNbytes(tensor.sizes(), tensor.strides(), tensor.element_size()), writes};
}

// Needs the lock.
inline void note_access(const at::Tensor& tensor, const Operation& operation, bool writes) {
  if (simulated.finds_races && tensor.numel() > 0)
    block_of(tensor.storage()).history.add(access_to(tensor, operation, writes));
}

// Runs what a real device would do by itself, and counts the time that this takes from the main thread.
template <class Work>
void emulate(Work work) {
  double start = now(), cpu_start = cpu_time_of_thread();
  work();
  if (!is_main_thread())
    return;
  simulated.emulated_cpu += cpu_time_of_thread() - cpu_start;
  simulated.emulated += now() - start;
}

// One call of an operator.
class Call {
 public:
  explicit Call(const c10::OperatorHandle& op) : op(op), name(op.schema().name()) {}

  void run(torch::jit::Stack& stack) {
    const auto& arguments = op.schema().arguments();
    auto values = stack.end() - arguments.size();
    for (size_t i = 0; i < arguments.size(); i++)
      values[i] = to_host(values[i], is_written(i));

    if (name.starts_with("c10d::"))
      run_on_cpu(stack);  // the time is that of the other ranks
    else
      emulate([&] { run_on_cpu(stack); });

    for (const Operand& operand : operands)
      follow_changes(operand);
    for (auto value = stack.end() - op.schema().returns().size(); value != stack.end(); value++)
      *value = to_device(*value);

    if (device && touches_values())
      launch();
    if (returns_to_host())
      wait_for(end_of(current_queue(device->index())));
  }

 private:
  struct Operand {
    at::Tensor tensor, host;
    bool is_written;
  };

  const c10::OperatorHandle& op;
  const std::string& name;
  std::optional<c10::Device> device;
  std::vector<Operand> operands;
  std::map<c10::StorageImpl*, c10::Storage> storages;  // by their hidden storage

  bool is_written(size_t argument) const {
    // The schemas of collectives do not say what they write.
    if (name.starts_with("c10d::"))
      return argument == 0 && name != "c10d::send";
    const c10::AliasInfo* alias = op.schema().arguments()[argument].alias_info();
    return alias && alias->isWrite();
  }

  bool touches_values() const {
    static const std::set<std::string> others = {"aten::empty", "aten::empty_strided", "aten::resize_", "aten::set_", "aten::is_set_to"};
    const auto& returns = op.schema().returns();
    bool is_view = !returns.empty() && returns[0].alias_info() && !returns[0].alias_info()->isWrite();
    return !is_view && !others.contains(name);
  }

  bool returns_to_host() const {
    static const std::set<std::string> names = {"aten::_local_scalar_dense", "aten::nonzero", "aten::masked_select", "aten::equal"};
    return names.contains(name);
  }

  void use(c10::Device own) {
    if (!own.has_index())
      own.set_index(current_device);
    TORCH_CHECK(device.value_or(own) == own, name, ": Expected all tensors to be on the same device, but found ", *device, " and ", own);
    device = own;
  }

  const c10::Storage& hide(const c10::Storage& storage) {
    const c10::Storage& hidden = block_of(storage).hidden;
    storages[hidden.unsafeGetStorageImpl()] = storage;
    return hidden;
  }

  c10::Storage storage_over(const c10::Storage& hidden) {
    c10::Storage& storage = storages[hidden.unsafeGetStorageImpl()];
    if (!storage)
      storage = on_device(hidden, *device);
    return storage;
  }

  c10::IValue to_host(const c10::IValue& value, bool is_written) {
    if (value.isList()) {
      auto list = value.toList().copy();
      for (size_t i = 0; i < list.size(); i++)
        list.set(i, to_host(list.get(i), is_written));
      return list;
    }
    if (value.isDevice()) {
      use(value.toDevice());
      return c10::Device(c10::kCPU);
    }
    if (value.isStorage())
      return hide(value.toStorage());
    if (!value.isTensor() || !value.toTensor().defined())
      return value;

    const at::Tensor& tensor = value.toTensor();
    if (tensor.is_cpu()) {
      bool is_allowed = tensor.dim() == 0 || name.starts_with("aten::index") || name.starts_with("aten::_index");
      TORCH_CHECK(is_allowed, name, ": Expected all tensors to be on the same device, but one is on the cpu");
      return value;
    }
    use(tensor.device());
    operands.push_back({tensor, over(hide(tensor.storage()), tensor), is_written});
    return operands.back().host;
  }

  c10::IValue to_device(const c10::IValue& value) {
    if (value.isList()) {
      auto list = value.toList().copy();
      for (size_t i = 0; i < list.size(); i++)
        list.set(i, to_device(list.get(i)));
      return list;
    }
    if (!value.isTensor() || !value.toTensor().defined())
      return value;

    const at::Tensor& host = value.toTensor();
    for (const Operand& operand : operands) {
      if (operand.host.is_same(host))
        return operand.tensor;
    }
    operands.push_back({over(storage_over(host.storage()), host), host, true});
    return operands.back().tensor;
  }

  void run_on_cpu(torch::jit::Stack& stack) const {
    c10::impl::ExcludeDispatchKeyGuard below(c10::autograd_dispatch_keyset_with_ADInplaceOrView | c10::autocast_dispatch_keyset);
    op.redispatchBoxed(c10::DispatchKeySet(c10::DispatchKey::CPU), &stack);
  }

  // resize_, set_ and out= change shapes and storages.
  void follow_changes(const Operand& operand) {
    const auto& [tensor, host, _] = operand;
    c10::Storage storage = storage_over(host.storage());
    if (storage.nbytes() != host.storage().nbytes()) {
      storage.set_data_ptr_noswap(allocate_block(host.storage(), *device));
      storage.set_nbytes(host.storage().nbytes());
    }
    if (!tensor.storage().is_alias_of(storage))
      tensor.unsafeGetTensorImpl()->set_storage_keep_dtype(storage);
    if (tensor.sizes() != host.sizes() || tensor.strides() != host.strides() || tensor.storage_offset() != host.storage_offset())
      tensor.unsafeGetTensorImpl()->set_sizes_and_strides(host.sizes(), host.strides(), host.storage_offset());
  }

  // The speed of the memory limits a kernel. Tests add the time for arithmetic with Gpu.work.
  void launch() const {
    double bytes = 0;
    for (const Operand& operand : operands)
      bytes += operand.tensor.nbytes();

    std::lock_guard guard(state_lock);
    simulated.kernels++;
    Operation operation = enqueue(current_queue(device->index()), name.c_str(), bytes / simulated.device_bytes_per_second);
    for (const Operand& operand : operands)
      note_access(operand.tensor, operation, operand.is_written);
  }
};

// PyTorch notices a bad fork only when it creates a tensor. For an inherited tensor, the error is the driver's.
inline void require_driver() {
  TORCH_CHECK(!simulated.is_in_bad_fork, "CUDA error: initialization error");
}

inline void run_kernel(const c10::OperatorHandle& op, torch::jit::Stack* stack) {
  require_driver();
  Call(op).run(*stack);
}
