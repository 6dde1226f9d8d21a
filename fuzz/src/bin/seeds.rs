//! `seeds [FOLDER]` writes the seed inputs of each target to `FOLDER/<target>/` (default: `corpus`).

/// Stubs for the functions that instrumented code calls. In the fuzz targets, libFuzzer provides them.
#[allow(unsafe_code, reason = "exports symbols by name")]
mod instrumentation {
    macro_rules! nothing {
        ($($name:ident($($argument:ty),*)),*) => {$(
            // SAFETY: the function ignores its arguments, and no other symbol in this program has the same name.
            #[unsafe(no_mangle)]
            extern "C" fn $name($(_: $argument),*) {}
        )*};
    }
    nothing!(
        __sanitizer_cov_8bit_counters_init(usize, usize),
        __sanitizer_cov_pcs_init(usize, usize),
        __sanitizer_cov_trace_cmp1(u8, u8),
        __sanitizer_cov_trace_cmp2(u16, u16),
        __sanitizer_cov_trace_cmp4(u32, u32),
        __sanitizer_cov_trace_cmp8(u64, u64),
        __sanitizer_cov_trace_const_cmp1(u8, u8),
        __sanitizer_cov_trace_const_cmp2(u16, u16),
        __sanitizer_cov_trace_const_cmp4(u32, u32),
        __sanitizer_cov_trace_const_cmp8(u64, u64),
        __sanitizer_cov_trace_switch(u64, usize),
        __sanitizer_cov_trace_div4(u32),
        __sanitizer_cov_trace_div8(u64),
        __sanitizer_cov_trace_gep(usize),
        __sanitizer_cov_trace_pc_indir(usize)
    );
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    stevedore_fuzz::seeds::write(std::env::args().nth(1).as_deref().unwrap_or("corpus").as_ref())
}
