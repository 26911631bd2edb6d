// The two innermost loops. Each is compiled twice on x86-64, and the processor decides at run time
// which one is used. They use integers only, so every processor finds the same rows.
#pragma once

#include <cstddef>
#include <cstdint>

#define LOOP static inline __attribute__((always_inline))
#if defined(__x86_64__)
#include <immintrin.h>
#define WIDE static __attribute__((target("avx2,popcnt")))
static const bool is_wide = (__builtin_cpu_init(), __builtin_cpu_supports("avx2"));
#else
#define WIDE static
static const bool is_wide = false;
#endif

// The inner product of a query with the int8 code of each row.
#define PRODUCTS                                                                             \
  (const int8_t *codes, size_t width, const int32_t *rows, size_t count, const int16_t *query, \
   size_t dimension, float *found)
LOOP void products_loop PRODUCTS {
  const size_t ahead = 8, cache_line = 64;
  for (size_t at = 0; at < count; at++) {
    if (at + ahead < count)
      for (size_t offset = 0; offset < dimension; offset += cache_line)
        __builtin_prefetch(codes + rows[at + ahead] * width + offset);
    const int8_t *code = codes + rows[at] * width;
    int32_t total = 0;
    for (size_t column = 0; column < dimension; column++) total += code[column] * query[column];
    found[at] = (float)total;
  }
}
WIDE void products_wide PRODUCTS {
  products_loop(codes, width, rows, count, query, dimension, found);
}
static inline void products PRODUCTS {
  if (is_wide) products_wide(codes, width, rows, count, query, dimension, found);
  else products_loop(codes, width, rows, count, query, dimension, found);
}

// In how many masked bits each row differs from a query. Word w of row r is signs[w * stride + r].
// Without `rows`, the first `count` rows are compared.
#define DISTANCES                                                                          \
  (const uint64_t *signs, size_t stride, size_t words, const int32_t *rows, size_t count, \
   const uint64_t *bits, const uint64_t *mask, uint16_t *__restrict found)
template <size_t Words, bool IsListed>
LOOP void add_distances DISTANCES {
  for (size_t at = 0; at < count; at++) {
    const uint64_t *first = signs + (IsListed ? rows[at] : at);
    unsigned total = found[at];
    for (size_t word = 0; word < Words; word++)
      total += __builtin_popcountll((first[word * stride] ^ bits[word]) & mask[word]);
    found[at] = (uint16_t)total;
  }
}
template <bool IsListed>
LOOP void distances_loop DISTANCES {
  size_t word = 0;
  for (; word + 4 <= words; word += 4)
    add_distances<4, IsListed>(signs + word * stride, stride, 4, rows, count, bits + word,
                               mask + word, found);
  for (; word < words; word++)
    add_distances<1, IsListed>(signs + word * stride, stride, 1, rows, count, bits + word,
                               mask + word, found);
}
#if defined(__x86_64__)
// The distances in a few words of four rows. The bits of each half byte are counted by a lookup
// (Mula, Kurz and Lemire, "Faster Population Counts Using AVX2 Instructions", 2018).
WIDE inline __m256i four_distances(const uint64_t *signs, size_t stride, size_t words,
                                   const uint64_t *bits, const uint64_t *mask) {
  const __m256i ones = _mm256_broadcastsi128_si256(
      _mm_setr_epi8(0, 1, 1, 2, 1, 2, 2, 3, 1, 2, 2, 3, 2, 3, 3, 4));
  const __m256i half = _mm256_set1_epi8(15);
  __m256i sums = _mm256_setzero_si256();
  for (size_t word = 0; word < words; word++) {
    __m256i other = _mm256_loadu_si256((const __m256i *)(signs + word * stride));
    other = (other ^ _mm256_set1_epi64x(bits[word])) & _mm256_set1_epi64x(mask[word]);
    sums = _mm256_add_epi8(sums, _mm256_shuffle_epi8(ones, other & half));
    sums = _mm256_add_epi8(sums, _mm256_shuffle_epi8(ones, _mm256_srli_epi16(other, 4) & half));
  }
  return _mm256_sad_epu8(sums, _mm256_setzero_si256());
}
// Adds the distances of all whole blocks of eight rows; returns the number of their rows.
template <size_t Words>
WIDE size_t add_blocks DISTANCES {
  const __m256i order = _mm256_setr_epi32(0, 2, 4, 6, 1, 3, 5, 7);
  for (size_t at = 0; at + 8 <= count; at += 8) {
    __m256i both = four_distances(signs + at, stride, Words, bits, mask) |
                   _mm256_slli_epi64(four_distances(signs + at + 4, stride, Words, bits, mask), 32);
    both = _mm256_permutevar8x32_epi32(both, order);
    __m128i eight = _mm_packus_epi32(_mm256_castsi256_si128(both), _mm256_extracti128_si256(both, 1));
    __m128i *place = (__m128i *)(found + at);
    _mm_storeu_si128(place, _mm_add_epi16(_mm_loadu_si128(place), eight));
  }
  return count & ~size_t(7);
}
#endif
WIDE void distances_wide DISTANCES {
  if (rows) return distances_loop<true>(signs, stride, words, rows, count, bits, mask, found);
  size_t done = 0;
#if defined(__x86_64__)
  for (size_t word = 0, step; word < words; word += step) {
    step = words - word >= 4 ? 4 : words - word >= 2 ? 2 : 1;
    auto add = step == 4 ? add_blocks<4> : step == 2 ? add_blocks<2> : add_blocks<1>;
    done = add(signs + word * stride, stride, step, rows, count, bits + word, mask + word, found);
  }
#endif
  distances_loop<false>(signs + done, stride, words, rows, count - done, bits, mask, found + done);
}
static inline void distances DISTANCES {
  if (is_wide) distances_wide(signs, stride, words, rows, count, bits, mask, found);
  else if (rows) distances_loop<true>(signs, stride, words, rows, count, bits, mask, found);
  else distances_loop<false>(signs, stride, words, rows, count, bits, mask, found);
}

// The first position from `at` on whose distance is at most `bound`; `count` if there is none.
LOOP size_t next_within(const uint16_t *found, size_t at, size_t count, int16_t bound) {
  const size_t block = 32;
  for (; at + block <= count; at += block) {
    int16_t least = INT16_MAX;
    for (size_t each = 0; each < block; each++)
      least = (int16_t)found[at + each] < least ? (int16_t)found[at + each] : least;
    if (least <= bound) break;
  }
  while (at < count && (int16_t)found[at] > bound) at++;
  return at;
}
