// An allocator that keeps a few large blocks for the next search. The node has malloc return such
// blocks to the system, and a search of a million rows would spend half its time on page faults.
// The blocks hold only row numbers and scores. The GIL guards them.
#pragma once

#include <cstddef>
#include <new>
#include <vector>

namespace recycling {
constexpr int least_power = 18, most_power = 26;
constexpr size_t kept_of_a_size = 3;
inline std::vector<void *> spare[most_power + 1];

// The exponent of the size of the block for so many bytes; 0 if such blocks are not kept.
inline int power_of(size_t bytes) {
  if (bytes <= size_t(1) << least_power || bytes > size_t(1) << most_power) return 0;
  return 64 - __builtin_clzll(bytes - 1);
}
}  // namespace recycling

template <class T>
struct Recycled {
  using value_type = T;
  Recycled() = default;
  template <class Other>
  Recycled(const Recycled<Other> &) {}
  bool operator==(const Recycled &) const { return true; }
  bool operator!=(const Recycled &) const { return false; }

  T *allocate(size_t count) {
    const int power = recycling::power_of(count * sizeof(T));
    auto &spare = recycling::spare[power];
    if (spare.empty()) {
      if (power) spare.reserve(recycling::kept_of_a_size);  // so that `deallocate` cannot throw
      return static_cast<T *>(::operator new(power ? size_t(1) << power : count * sizeof(T)));
    }
    void *block = spare.back();
    spare.pop_back();
    return static_cast<T *>(block);
  }

  void deallocate(T *block, size_t count) noexcept {
    auto &spare = recycling::spare[recycling::power_of(count * sizeof(T))];
    if (spare.size() < spare.capacity()) spare.push_back(block);
    else ::operator delete(block);
  }
};
